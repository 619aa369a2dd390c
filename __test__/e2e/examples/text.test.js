'use strict'

// A progress line that wraps leaves a stale row behind each time it is drawn.

const assert = require('node:assert/strict')
const { execFileSync } = require('node:child_process')
const { test } = require('node:test')
const { stripVTControlCharacters } = require('node:util')

/** Returns the output of a coloured progress line with a note, in a terminal of this width. */
function drawProgress(columns) {
  const source = String.raw`
    Object.assign(process.stdout, { isTTY: true, columns: ${columns} })
    const { startProgress } = await import('../../../examples/shared/text.mjs')
    const progress = startProgress(() => '\x1b[36m█████\x1b[39m 3 sold')
    progress.note('a note')
    progress.end()`
  return execFileSync(process.execPath, ['--input-type=module', '--eval', source], { cwd: __dirname, encoding: 'utf8' })
}

for (const [columns, line] of [
  [80, '█████ 3 sold'],
  [8, '█████ 3'],
  [4, '███'],
  [0, '█████ 3 sold'], // a terminal that does not know its width
]) {
  test(`in ${columns} columns, the examples' progress line is "${line}", and its colour ends`, () => {
    const output = drawProgress(columns)
    assert.equal(stripVTControlCharacters(output), `\ra note\n${line}\r${line}\n`)
    assert.ok(output.includes('█\x1b[39m'))
  })
}
