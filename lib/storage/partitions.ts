// How `sharded: true` spreads keys over a Redis Cluster.
//
// A lock needs its queue, its fence and the records of its node in one hash slot, so keys cannot simply go to their own
// slots. Instead, there is a fixed number of *partitions*, each with a hash tag that stands between the key prefix and
// the key, as in `shop:{4-2998}:<key>`.
//
// Everything here is part of the key format: processes that chose different partitions would not exclude each other.

/**
 * The hash tags of the partitions. The 16,384 slots are divided into equal ranges, and the number after the hyphen is
 * the first that puts a tag in the middle of its range. Shards with equal ranges of slots thus get equal shares.
 */
export const PARTITION_TAGS: readonly string[] = [
  '0-3704',
  '1-43691',
  '2-48137',
  '3-11205',
  '4-2998',
  '5-2623',
  '6-5285',
  '7-19755',
  '8-3925',
  '9-12906',
  '10-1566',
  '11-20469',
  '12-26963',
  '13-1589',
  '14-23615',
  '15-5333',
]

const SLOT_COUNT = 16_384
const SLOTS_PER_PARTITION = SLOT_COUNT / PARTITION_TAGS.length

/** The suffix of a key that is derived from a user's key, such as a permit. A user's key may end in `:quorlock`. */
const DERIVED_KEY_SUFFIX = /:quorlock:(?!quorlock:).*/s

/** What precedes the keys of the partition with this hash tag. */
export function getPartitionPrefix(keyPrefix: string, tag: string): string {
  return `${keyPrefix}{${tag}}:`
}

/** The reverse of {@link getPartitionPrefix}. Undefined if this is not the prefix of a partition. */
export function parsePartitionPrefix(prefix: string): string | undefined {
  const keyPrefix = prefix.slice(0, prefix.lastIndexOf('{'))
  return PARTITION_TAGS.some((tag) => getPartitionPrefix(keyPrefix, tag) === prefix) ? keyPrefix : undefined
}

/** The index of the partition whose range has the key's own hash slot. A derived key stays with the user's key. */
export function getPartition(key: string): number {
  return Math.floor(getSlot(key) / SLOTS_PER_PARTITION)
}

/** The hash slot of a key, or of all keys with this hash tag. */
export function getSlot(key: string): number {
  return crc16(getGroup(key)) % SLOT_COUNT
}

/** The part of a key that is hashed: its hash tag, or else all of it. */
export function getGroup(key: string): string {
  const usersKey = getUsersKey(key)
  return findHashTag(usersKey) ?? usersKey
}

/**
 * What stands in the first braces, unless they are empty. This is the rule of Redis, from
 * https://redis.io/docs/latest/operate/oss_and_stack/reference/cluster-spec/#hash-tags.
 */
export function findHashTag(key: string): string | undefined {
  return /^[^{]*\{([^}]+)\}/.exec(key)?.[1]
}

/** The key that a derived key belongs to. Any other key is returned as it is. */
function getUsersKey(key: string): string {
  return key.replace(DERIVED_KEY_SUFFIX, '')
}

/** CRC-16/XMODEM of the text's UTF-8 bytes, which is the hash function of Redis Cluster. */
function crc16(text: string): number {
  let crc = 0
  for (const byte of Buffer.from(text)) {
    crc ^= byte << 8
    for (let bit = 0; bit < 8; bit += 1) crc = ((crc << 1) ^ (crc & 0x8000 ? 0x1021 : 0)) & 0xffff
  }
  return crc
}
