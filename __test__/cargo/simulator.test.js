'use strict'

// The command line of the simulator. The limit and the exit code of a tolerant search are tested in crates/sim/src/run.rs.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { runCommand } = require('../../scripts/support/command.mjs')

const simulate = (...args) => runCommand('node', ['scripts/sim.mjs', ...args])

test('the simulator lists seeds only if it is asked to with --tolerate-rare', async () => {
  const strict = await simulate('--first', '5', '--seeds', '10')
  assert.equal(strict.code, 0, strict.output)
  assert.doesNotMatch(strict.output, /listed seeds/)

  const tolerant = await simulate('--first', '5', '--seeds', '10', '--tolerate-rare')
  assert.equal(tolerant.code, 0, tolerant.output)
  assert.match(tolerant.output, /^listed seeds: 0 \(the limit is 0\)$/m)
})

test('these rules are about safety, and so fail every search', async () => {
  const { code, output } = await simulate('--rules')
  assert.equal(code, 0, output)

  const safetyRules = [...output.matchAll(/^(\w+)\tsafety\t/gm)].map(([, name]) => name)
  const expected = `quorum_holds_key mutual_exclusion key_outlives_holder tokens_increase tokens_unique
    quorum_holds_ticket ticket_single_use no_stranger_in_transit one_answer renewals_stop cancel_is_final loss_detected
    ttl_held expires_after_crash version_barrier_honoured no_leaks liveness determinism`
  assert.deepEqual(safetyRules, expected.split(/\s+/))
})

for (const option of ['--seed=1', '--mutants']) {
  test(`the simulator refuses --tolerate-rare beside ${option}`, async () => {
    const { code, output } = await simulate(option, '--tolerate-rare')
    assert.equal(code, 2, output)
    assert.match(output, /--tolerate-rare cannot be combined with --seed or --mutants/)
  })
}
