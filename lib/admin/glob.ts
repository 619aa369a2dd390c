// The glob patterns of Redis, as in `SCAN ... MATCH`.

/** A set such as `[^a-z_]`, whose closing bracket may be missing, or else one character, which may be escaped. */
const TOKEN = /\[(\^?)((?:\\.|.-.|[^\]])*)\]?|\\?(.)/gs
const SET_MEMBER = /\\(.)|(.)-(.)|(.)/gs

/** Returns the pattern that matches only this text. */
export function escapeGlob(text: string): string {
  return text.replace(/[\\*?[\]]/g, '\\$&')
}

/** Returns a function that matches keys as Redis does, which is byte by byte. */
export function compileGlob(pattern: string): (key: string) => boolean {
  const source = toBytes(pattern).replace(TOKEN, (token, negation: string, members: string, char?: string) => {
    if (token === '*') return '*'
    if (token === '?') return '.'
    return char === undefined ? `[${negation}${translateSet(members)}]` : toLiteral(char)
  })

  // A single expression with a `.*` for each asterisk could backtrack for hours on a long key.
  const parts = `^${source}$`.split('*').map((part) => new RegExp(part, 'gs'))
  return (key) => containsInOrder(toBytes(key), parts)
}

/** Each part has a fixed length, so its first match always leaves the most room for the parts after it. */
function containsInOrder(text: string, parts: readonly RegExp[]): boolean {
  let position = 0
  for (const part of parts) {
    part.lastIndex = position
    if (!part.test(text)) return false
    position = part.lastIndex
  }
  return true
}

/** Redis accepts the ends of a range in either order. */
function translateSet(members: string): string {
  return members.replace(SET_MEMBER, (member, escaped?: string, from?: string, to?: string) =>
    from === undefined || to === undefined ? toLiteral(escaped ?? member) : [from, to].sort().map(toLiteral).join('-'),
  )
}

function toLiteral(byte: string): string {
  return `\\x${byte.charCodeAt(0).toString(16).padStart(2, '0')}`
}

/** Returns a string with one character for each UTF-8 byte. */
function toBytes(text: string): string {
  return Buffer.from(text).toString('latin1')
}
