'use strict'

// The simulator's servers are those that everything is proven with. Here one of them is run beside a real redis-server,
// on a clock that stands still and is moved on between requests: the answers, the keys, their times to live and the
// fences must be the same. And it must be seen where a server makes a mistake.

const { before, after, test } = require('node:test')
const assert = require('node:assert/strict')
const { execFile } = require('node:child_process')
const { RedisServer } = require('../../../testbed/redis-server')
const { Clock, getClockSkipReason } = require('../../helpers/clock-shim')

const histories = 300
const limitMs = 5 * 60_000
// Those that a server makes, not a client.
const mistakes = [
  'TokenAtFenceAccepted',
  'TextCompare',
  'FenceAtFirst',
  'ForeignFenceAck',
  'ClockIgnored',
  'BlindRelease',
  'ExtendShortens',
  'SharedIgnoresExclusive',
  'SharedReleaseDeletesKey',
  'SharedEndsEarly',
  'RestoresBlindly',
]

const skip = getClockSkipReason()
let clock
let server
let program

before(async () => {
  if (skip) return
  clock = new Clock()
  server = await RedisServer.start({ env: clock.env })
  const { buildMutants } = await import('../../../scripts/support/mutants.mjs')
  program = await buildMutants()
})

after(async () => {
  await server?.stop()
  clock?.stop()
})

/** Not spawnSync: the server writes its log to a pipe that this process reads. */
function compare(mutant) {
  const words = ['differ', server.socket, clock.path, String(histories), '0']
  const env = { ...process.env, QUORLOCK_MUTANT: mutant }
  return new Promise((resolve) => {
    execFile(program, words, { env, timeout: limitMs }, (error, stdout, stderr) =>
      resolve({ code: error ? error.code : 0, stdout, said: stdout + stderr }),
    )
  })
}

test("the simulator's Redis server gives the same replies as a real one", { skip }, async () => {
  const { code, said } = await compare('')
  assert.equal(code, 0, said)
})

for (const mutant of mistakes) {
  test(`the comparison with a real Redis server detects the bug ${mutant} when it is planted in the simulated server`, {
    skip,
  }, async () => {
    const { code, stdout, said } = await compare(mutant)
    assert.equal(code, 1, said)
    assert.match(stdout, /^seed \d+: /)
  })
}
