'use strict'

// The benchmark writes the figures of RESULTS.md and of the chart.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { test } = require('node:test')

const read = (name) => fs.readFileSync(path.join(__dirname, '../../..', name), 'utf8')
const results = read('benchmarks/RESULTS.md').split('\n')

test('the chart of the scaling guide shows the same figures as benchmarks/RESULTS.md', () => {
  const [, description] = read('docs/shards.svg').match(/<title id="t">.+?; (.+)<\/title>/)
  const rows = description.split('; ').map((group) => {
    const [title, figures] = group.split(': ')
    return `| µs per lock, ${title} | ${figures.replaceAll(', ', ' | ')} |`
  })
  assert.deepEqual(
    rows,
    results.filter((line) => line.startsWith('| µs per lock')),
  )
})
