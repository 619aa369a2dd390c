'use strict'

const { before, test } = require('node:test')
const assert = require('node:assert/strict')
const { readFileSync } = require('node:fs')
const { join } = require('node:path')

const root = join(__dirname, '../..')
const read = (file) => readFileSync(join(root, file), 'utf8')
let runCommand

before(async () => {
  ;({ runCommand } = await import('../../scripts/support/command.mjs'))
})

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

test('every rule and assumption of the model checker appears word for word in the documentation', () => {
  const words = (text) =>
    text
      .replaceAll(/[*`]|\/\/!|\[|\]/g, '')
      .replaceAll(/\s+/g, ' ')
      .toLowerCase()
  const files = ['docs/explanation/guarantees.md', 'crates/core/src/redlock/mod.rs', 'crates/core/src/held/transfer.rs']
  const pages = words(files.map(read).join(''))
  const source = read('crates/model/src/rules.rs') + read('crates/model/src/scope.rs')
  const sentences = [...source.matchAll(/: &str =\s+"(.+)";|Some\("(.+)"\)/g)].map(
    ([, rule, condition]) => rule ?? condition,
  )
  assert.ok(sentences.length > 9)
  for (const sentence of sentences) assert.ok(pages.includes(words(sentence)), sentence)
})
