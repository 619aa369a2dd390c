'use strict'

// The command line and `listLocks()` on a Redis Cluster, above all with `sharded: true`.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { PARTITION_TAGS, getPartition, getPartitionPrefix } = require('../../../dist/storage/partitions')
const { RedisServer } = require('../../../testbed/redis-server')
const { waitFor } = require('../../../testbed/wait')
const { connectRedlock } = require('../../helpers/quorlock')
const { findSlotOwner, startOneShard, startSharded } = require('../../helpers/topologies')
const { quorlock, runForJson } = require('./command')

const TTL = 60_000
const PREFIX = 'shop:'
const SHARDED = ['--sharded', '--prefix', PREFIX]
const BOTH_CHOICES = /--prefix '\{locks\}:', or --sharded/

const getAddress = ({ port }) => `127.0.0.1:${port}`
const toRedisKey = (key) => getPartitionPrefix(PREFIX, PARTITION_TAGS[getPartition(key)]) + key
const sortKeys = (locks) => locks.map(({ key }) => key).sort()
const unwrap = (text) => text.replace(/\s+/g, ' ')

test('the command line and listLocks() on a sharded cluster', async (t) => {
  const { servers, speedUpFailureDetection } = await startSharded(t)
  const primaries = servers.slice(0, 3)
  const urls = [servers[0].url]
  const run = (...words) => quorlock(urls, ...words, ...SHARDED)
  const redlock = await connectRedlock(t, urls, { sharded: true, keyPrefix: PREFIX })

  const keys = Array.from({ length: 40 }, (_, i) => `order:${i}`).sort()
  const owners = new Map()
  for (const key of keys) {
    await redlock.acquire(key, TTL, { renew: true })
    owners.set(key, await findSlotOwner(primaries, toRedisKey(key)))
  }
  const keysOn = (server) => keys.filter((key) => owners.get(key) === server)

  await t.test('listLocks() and list show the keys without their hash tags, and scan each shard once', async () => {
    for (const server of primaries) await server.command('CONFIG', 'RESETSTAT')
    assert.deepEqual(sortKeys(await redlock.listLocks()), keys)
    for (const server of primaries) assert.match(await server.command('INFO', 'commandstats'), /cmdstat_scan:calls=1,/)

    const { locks, nodes } = await runForJson(urls, 'list', ...SHARDED)
    assert.deepEqual(
      sortKeys(locks),
      keys.map((key) => PREFIX + key),
    )
    assert.deepEqual(
      nodes.map(({ node }) => node),
      primaries.map(getAddress),
    )
    assert.match((await run('list', 'order:7')).stdout, /^KEY .*\nshop:order:7 .* 1 of 1 +\w{32}\n$/)
  })

  await t.test('inspect and unlock find a lock on each shard under the key that the user gave', async () => {
    for (const server of primaries) {
      const [key] = keysOn(server)
      const { stdout } = await run('inspect', key)
      assert.match(stdout, /^HELD by /)
      assert.ok(stdout.includes(getAddress(server)), stdout)
    }

    const lock = await redlock.acquire('{user:1}:cart', TTL)
    const { code, key, changed } = await runForJson(urls, 'unlock', '{user:1}:cart', '--yes', ...SHARDED)
    assert.deepEqual({ code, key, changed }, { code: 0, key: 'shop:{user:1}:cart', changed: 1 })
    await assert.rejects(lock.extend(TTL))
  })

  await t.test(
    'inspect gives a hint if the prefix is doubled or missing, and none for a key that is free',
    async () => {
      assert.match(unwrap((await run('inspect', 'shop:order:7')).stdout), /pass the key as order:7/)
      const findsPrefix = async () =>
        /keyPrefix "shop:" \(with --sharded\) is also/.test((await quorlock(urls, 'inspect', 'a', '--sharded')).stdout)
      await waitFor(findsPrefix)
      assert.match((await run('inspect', 'a')).stdout, /^FREE\nNODE /)
    },
  )

  await t.test('doctor reports each shard once by its address, and a warning about the processes once', async (t) => {
    const { code, nodes, notes } = await runForJson(urls, 'doctor', ...SHARDED)
    assert.deepEqual({ code, notes }, { code: 0, notes: [] })
    assert.deepEqual(
      nodes.map(({ name, state, processes }) => [name, state, processes.length]),
      primaries.map((server) => [getAddress(server), 'up', 1]),
    )

    for (const maxTtl of [5000, 6000]) await connectRedlock(t, urls, { sharded: true, maxTtl })
    const readWarnings = async () => (await runForJson(urls, 'doctor', '--sharded')).warnings
    await waitFor(async () => (await readWarnings()).length > 0)
    assert.deepEqual(
      (await readWarnings()).map(({ about }) => about),
      ['maxTtl'],
    )
  })

  await t.test('every command names both choices if it has neither a hash tag nor --sharded', async () => {
    for (const words of [['doctor'], ['list'], ['inspect', 'a'], ['inspect', 'b'], ['unlock', 'a'], ['unlock', 'b']]) {
      assert.match(unwrap((await quorlock(urls, ...words)).stdout), BOTH_CHOICES)
    }
    assert.match((await quorlock([`${urls[0]}?addr=${getAddress(servers[1])}`], 'list')).stderr, BOTH_CHOICES)
  })

  await t.test('listLocks() rejects while a slot with locks is moving, since it might miss some', async () => {
    const [from, to] = primaries
    const slot = await from.command('CLUSTER', 'KEYSLOT', toRedisKey(keysOn(from)[0]))
    await from.command('CLUSTER', 'SETSLOT', slot, 'MIGRATING', await to.command('CLUSTER', 'MYID'))
    await assert.rejects(redlock.listLocks(), { code: 'ERR_QUORUM_UNAVAILABLE', detail: /is moving the slot/ })
    await from.command('CLUSTER', 'SETSLOT', slot, 'STABLE')
  })

  await t.test(
    'doctor notices a slot that is stuck in a move, even if the other slots of its shard work',
    async (t) => {
      const [from, to] = primaries
      const slot = await from.command('CLUSTER', 'KEYSLOT', `{${PARTITION_TAGS[2]}}`)
      await from.command('CLUSTER', 'SETSLOT', slot, 'MIGRATING', await to.command('CLUSTER', 'MYID'))
      t.after(() => from.command('CLUSTER', 'SETSLOT', slot, 'STABLE'))

      const { code, stdout } = await run('doctor')
      assert.equal(code, 1, stdout)
      assert.match(unwrap(stdout), new RegExp(`${getAddress(from)} refuses locks: .* is moving the slot`))
    },
  )

  const address = getAddress(servers[2])

  await t.test('with a shard down, doctor and list name it, listLocks() rejects, and other keys work', async () => {
    for (const server of [servers[5], servers[2]]) await server.kill()

    const doctor = await run('doctor')
    assert.equal(doctor.code, 1, doctor.stdout)
    assert.match(doctor.stdout, /^Locks are granted by 2 of 3 shards\./)
    assert.match(doctor.stdout, new RegExp(`\n${address} +DOWN`))

    const list = await run('list', 'order:*')
    assert.equal(list.code, 2, list.stdout)
    assert.match(list.stdout, new RegExp(`Locks may be missing: 2 of 3 shards replied.\n +${address} `))
    await assert.rejects(redlock.listLocks(), { code: 'ERR_QUORUM_UNAVAILABLE', detail: new RegExp(address) })

    assert.equal((await run('inspect', keysOn(servers[1])[0])).code, 0)
    assert.equal((await run('inspect', keysOn(servers[2])[0])).code, 2)
  })

  await t.test('doctor names the missing shard when the whole cluster is down because of it', async () => {
    await speedUpFailureDetection().catch(() => {}) // the servers that are down do not reply
    await waitFor(async () => (await servers[0].command('CLUSTER', 'INFO')).includes('cluster_state:fail'), {
      deadline: 60_000,
    })

    const { code, nodes } = await runForJson(urls, 'doctor', ...SHARDED)
    assert.equal(code, 2)
    assert.deepEqual(
      nodes.filter(({ state }) => state === 'down').map(({ name }) => name),
      [address],
    )
  })
})

test('listLocks() matches a pattern in the same way with sharded as without', async (t) => {
  const { url } = await startOneShard(t)
  const sharded = await connectRedlock(t, [url], { sharded: true })
  const tagged = await connectRedlock(t, [url], { keyPrefix: '{locks}:' })
  for (const redlock of [sharded, tagged]) {
    for (const key of ['cart', '{user:1}:cart', 'card', 'c*t', 'c]t', 'c-t', 'c.t', 'cät', 'c\nt', 'c\\']) {
      await redlock.acquire(key, TTL)
    }
    for (let i = 0; i < 2; i++) await redlock.acquire('pool', TTL, { limit: 2 })
    await redlock.acquire('book', TTL, { shared: true })
  }

  const patterns = '* cart cart* *:cart {*}:* c?t c??t c\\*t c.t car[s-a] car[^d] c[\\]*]t c[]t car[dt c\\ pool b*k'
  for (const pattern of patterns.split(' ')) {
    assert.deepEqual(sortKeys(await sharded.listLocks(pattern)), sortKeys(await tagged.listLocks(pattern)), pattern)
  }
  assert.deepEqual(sortKeys(await sharded.listLocks('cart')), ['cart'])
})

test('--sharded is refused for anything but one Redis Cluster, and together with a hash tag', async (t) => {
  const server = await RedisServer.start()
  t.after(() => server.stop())

  for (const [urls, words, message] of [
    [[server.url], [], /must be a Redis Cluster/],
    [['redis://a', 'redis://b', 'redis://c'], [], /--nodes must be one Redis Cluster/],
    [['redis://a'], ['--prefix', 'locks}:'], /--prefix must have no braces/],
    [['redis://a'], ['--prefix', '{locks}:'], /--prefix must have no braces/],
  ]) {
    const { code, stderr } = await quorlock(urls, 'list', '--sharded', ...words)
    assert.equal(code, 64, stderr)
    assert.match(stderr, message)
  }
})
