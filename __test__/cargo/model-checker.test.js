'use strict'

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { runCommand } = require('../../scripts/support/command.mjs')

const search = (scope) => runCommand('node', ['scripts/model-check.mjs', scope])

test('the model checker finds two holders when the restart guard is off, and names the violated assumption', async () => {
  const { code, output } = await search('late=1 restarts=1 guard=0 step=250')
  assert.equal(code, 1, output)
  assert.match(output, /^ +\d+\. +\d+ ms {2}server \d restarts without its data$/m)
  assert.match(output, /a condition of docs\/explanation\/guarantees\.md does not hold: "No server loses keys"/)
})

test('the model checker rejects a scope whose receiver can never redeem a ticket', async () => {
  const { code, output } = await search('receives=0/1 step=500')
  assert.equal(code, 2, output)
  assert.match(output, /No history of this scope redeems the ticket/)
})

test('the model checker rejects an unknown parameter and lists the valid ones', async () => {
  const { code, output } = await search('lost=1')
  assert.equal(code, 2, output)
  assert.match(output, /`lost` is unknown[\s\S]*\n +late=0 +how many requests arrive late or never/)
})
