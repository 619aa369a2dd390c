'use strict'

// docs/reference/options.md has a row for every option of the typings, and for no other. A comment above each table,
// such as `<!-- options: CloseOptions -->`, names the interfaces that it lists, or the method if the type has no name.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { test } = require('node:test')

const root = path.join(__dirname, '../../..')
const read = (file) => fs.readFileSync(path.join(root, file), 'utf8')
const findAll = (text, pattern) => [...text.matchAll(pattern)].map(([, name]) => name)

const INTERFACE = /^(?:export )?interface (\w+Options)\b[^{]*\{\n([\s\S]*?)^\}/gm
const METHOD_WITH_INLINE_OPTIONS = /^ {2}(\w+)\(\n(?: {4}.*\n)*? {4}options\?: \{\n([\s\S]*?)^ {4}\}/gm

/** Maps each interface or method to the options that it declares itself. Inherited ones are listed with their parent. */
function readDeclaredOptions() {
  const entries = fs.readdirSync(path.join(root, 'dist'), { recursive: true })
  const files = entries.filter((name) => path.basename(name) === 'index.d.ts').map((name) => path.join('dist', name))
  const typings = ['index.d.ts', ...files].map(read).join('\n')

  return new Map([
    ...[...typings.matchAll(INTERFACE)].map(([, name, body]) => [name, findAll(body, /^ {2}(\w+)\??:/gm)]),
    ...[...read('index.d.ts').matchAll(METHOD_WITH_INLINE_OPTIONS)].map(([, name, body]) => [
      name,
      findAll(body, /^ {6}(\w+)\??:/gm),
    ]),
  ])
}

const declared = readDeclaredOptions()
const tables = [...read('docs/reference/options.md').matchAll(/^<!-- options: (.+) -->\n((?:\|.*\n)+)/gm)].map(
  ([, owners, rows]) => ({ owners: owners.split(' '), options: findAll(rows, /^\| `(\w+)` \|/gm) }),
)

test('the options reference has a table for every options type', () => {
  assert.ok(declared.has('RedlockOptions'))
  assert.deepEqual(tables.flatMap(({ owners }) => owners).sort(), [...declared.keys()].sort())
})

test('every table of the options reference lists exactly the options that the typings declare', () => {
  for (const { owners, options } of tables) {
    assert.deepEqual(options.toSorted(), owners.flatMap((owner) => declared.get(owner)).sort(), owners.join(' '))
  }
})
