'use strict'

// The nightly search must still fail for bugs that show in few histories, even if they break only service rules.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { runCommand } = require('../../scripts/support/command.mjs')

for (const mutant of ['NotifiedWaiterUnwatched', 'FailingWaiterIsRival', 'LastCopyOutvoted']) {
  test(`a tolerant search of 100,000 seeds fails for the mutant ${mutant}, and replays a seed`, async () => {
    const args = ['scripts/sim.mjs', '--seeds', '100000', '--tolerate-rare', '--mutant', mutant]
    const { code, output } = await runCommand('node', args)

    assert.equal(code, 1, output.slice(-2000))
    assert.match(output, /the smallest plan that fails.*^the search has failed /ms)
  })
}
