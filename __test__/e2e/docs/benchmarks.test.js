'use strict'

// The benchmark writes the figures of RESULTS.md, the README and the charts.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { test } = require('node:test')

const read = (name) => fs.readFileSync(path.join(__dirname, '../../..', name), 'utf8')
const results = read('benchmarks/RESULTS.md').split('\n')

test("the README's performance table has exactly the throughput rows of benchmarks/RESULTS.md", () => {
  const [, table] = read('README.md').match(/^## Performance\n\n(.*?)\n\n/ms)
  const [header, alignment, ...rows] = results.filter((line) => line.startsWith('|'))
  const throughput = rows.filter((row) => row.startsWith('| locks per second'))
  assert.equal(throughput.length, 4)
  assert.deepEqual(table.split('\n'), [header, alignment, ...throughput])
})

test("the README's table of orders has exactly the rates and percentiles of benchmarks/RESULTS.md", () => {
  const readTable = (page) =>
    read(page)
      .match(/# Orders through NestJS\n.*?^(\|.*?)\n\n/ms)[1]
      .split('\n')
  const [header, alignment, ...rows] = readTable('benchmarks/RESULTS.md')
  const summary = rows.filter((row) => /^\| (orders per second|99th percentile)/.test(row))
  assert.equal(summary.length, 4)
  assert.deepEqual(readTable('README.md'), [header, alignment, ...summary])
})

test('the benchmark chart shows the same figures as benchmarks/RESULTS.md', () => {
  const [, title, bars] = read('docs/bench.svg').match(/<title id="t">(.+?): (.+)<\/title>/)
  const row = results.find((line) => line.startsWith(`| ${title.toLowerCase()} |`))
  const figures = row
    .split(' | ')
    .slice(1)
    .map((cell) => cell.replace(' |', ''))
  assert.deepEqual(
    bars.split(/, (?=[a-z])/).map((bar) => bar.split(' ').at(-1)),
    figures,
  )
})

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
