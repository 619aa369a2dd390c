'use strict'

// The command line of the simulator. The limit of a tolerant search is tested in crates/sim/src/run.rs.

const { before, test } = require('node:test')
const assert = require('node:assert/strict')

let runCommand

before(async () => {
  ;({ runCommand } = await import('../../scripts/support/command.mjs'))
})

const simulate = (...args) => runCommand('node', ['scripts/sim.mjs', ...args])

test('the simulator lists seeds only if it is asked to with --tolerate-rare', async () => {
  const strict = await simulate('--first', '5', '--seeds', '10')
  assert.equal(strict.code, 0, strict.output)
  assert.doesNotMatch(strict.output, /listed seeds/)

  const tolerant = await simulate('--first', '5', '--seeds', '10', '--tolerate-rare')
  assert.equal(tolerant.code, 0, tolerant.output)
  assert.match(tolerant.output, /^listed seeds: 0 \(the limit is 0\)$/m)
})

for (const option of ['--seed=1', '--mutants']) {
  test(`the simulator refuses --tolerate-rare beside ${option}`, async () => {
    const { code, output } = await simulate(option, '--tolerate-rare')
    assert.equal(code, 2, output)
    assert.match(output, /--tolerate-rare cannot be combined with --seed or --mutants/)
  })
}
