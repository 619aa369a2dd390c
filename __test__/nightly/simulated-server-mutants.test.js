'use strict'

// The comparison in cargo/simulated-server.test.js can fail: it detects bugs that are planted in the simulated server.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { getClockSkipReason } = require('../helpers/clock-shim')
const { compareWithRealServer } = require('../helpers/simulated-server')
const { buildMutants } = require('../../scripts/support/mutants.mjs')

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

const options = { skip: getClockSkipReason() }

for (const mutant of mistakes) {
  test(`the comparison with a real Redis server detects the planted bug ${mutant}`, options, async (t) => {
    const { code, output } = await compareWithRealServer(t, await buildMutants('sim'), mutant)
    assert.equal(code, 1, output)
    assert.match(output, /^seed \d+: /)
  })
}
