'use strict'

// Several processes that lock without a break, while a test does what operators do to the servers.

const path = require('node:path')
const { checkHistory, readHistory } = require('../../helpers/history-checker')
const { Child } = require('../../../testbed/child')
const { createHistoryDir } = require('../../helpers/history-recorder')

const SCRIPT = path.join(__dirname, 'fixtures', 'lock-continuously.js')
const PROCESSES = 3
const TTL = 10_000

/**
 * Resolves once all processes have connected. `end()` stops them, and resolves with their `holds`, the `faults` that the
 * history checker found, and their `losses`.
 *
 * @param {object} options of each Redlock
 * @param {(name: number) => { key: string, maxMs?: number }[]} getCallers The callers of a process. Each locks its key again
 * and again, for a random time of up to `maxMs`. Without `maxMs`, it holds one lock until the end.
 */
async function startLoad(t, options, getCallers) {
  const folder = createHistoryDir(t)
  const children = Array.from({ length: PROCESSES }, (_, name) => {
    const settings = { name, folder, options, ttl: TTL, callers: getCallers(name) }
    return new Child(SCRIPT, { args: [JSON.stringify(settings)] })
  })
  t.after(() => Promise.all(children.map((child) => child.stop())))
  const receiveFromAll = () => Promise.all(children.map((child) => child.message(undefined, 120_000)))
  await receiveFromAll()

  return {
    async end() {
      for (const child of children) child.send('stop')
      const ends = await receiveFromAll()
      return { ...checkHistory(readHistory(folder)), losses: ends.flatMap(({ losses }) => losses) }
    },
  }
}

/** The longest time in ms for which a key had no holder, although it always had waiters. */
function getLongestGap(holds) {
  const freeSince = new Map()
  let longest = 0
  for (const { key, from, to } of holds) {
    longest = Math.max(longest, from - (freeSince.get(key) ?? from))
    freeSince.set(key, to)
  }
  return longest / 1000
}

module.exports = { TTL, getLongestGap, startLoad }
