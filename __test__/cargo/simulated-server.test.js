'use strict'

// Every result of the simulator depends on its model of a Redis server, so this test runs that model beside a real
// redis-server. The clock is frozen, and advanced between requests. The replies, keys, TTLs and fencing tokens must be
// identical, and bugs that are planted in the model must be detected.

const { before, after, test } = require('node:test')
const assert = require('node:assert/strict')
const { execFile } = require('node:child_process')
const { RedisServer } = require('../../testbed/redis-server')
const { Clock, getClockSkipReason } = require('../helpers/clock-shim')

const histories = 300
const limitMs = 5 * 60_000
// The planted bugs that affect the server rather than the client.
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
  'BlindTransfer',
  'BlindRedemption',
  'FreeKeyRedeemed',
]

const skip = getClockSkipReason()
let clock
let server
let program

before(async () => {
  if (skip) return
  clock = new Clock()
  server = await RedisServer.start({ env: clock.env })
  const { buildMutants } = await import('../../scripts/support/mutants.mjs')
  program = await buildMutants()
})

after(async () => {
  await server?.stop()
  clock?.stop()
})

/** This must be asynchronous, because the server writes its log to a pipe that this process has to keep reading. */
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
