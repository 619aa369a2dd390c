'use strict'

// With the run coordinator for node-cron in docs/recipes/node-cron.md, only one of three processes runs each tick.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { test } = require('node:test')
const { makeWorkspace, readSamples, withNodes, withPatientTimeouts } = require('../docs/samples')
const { Child } = require('../../../testbed/child')
const { useCluster } = require('../../../testbed/cluster')
const { waitFor, withTimeout } = require('../../../testbed/wait')

const cluster = useCluster(3)

/** Starts processes that run the sample every second, after `edit` has changed its code. */
function startSample(t, count, edit = (code) => code) {
  const { folder } = makeWorkspace()
  const { code } = readSamples(['docs/recipes/node-cron.md']).find(({ name }) => name === 'report.mjs')
  const file = path.join(folder, 'cron.js')
  const nodes = cluster.urls.map((url) => new URL(url).host)
  fs.writeFileSync(file, edit(withNodes(withPatientTimeouts(code).replace('0 3 * * *', '* * * * * *'), nodes)))

  const children = Array.from({ length: count }, () => new Child(file))
  t.after(() => Promise.all(children.map((child) => child.stop())))
  return children
}

test('with the documented node-cron recipe, only one of three processes executes each scheduled run', async (t) => {
  const children = startSample(t, 3)
  const ticks = () => children.flatMap(({ stdout }) => stdout.match(/^report .*$/gm) ?? [])
  await waitFor(() => ticks().length >= 4, { deadline: 60_000, what: 'four ticks have run' })
  assert.equal(new Set(ticks()).size, ticks().length)
})

test('with the documented node-cron recipe, a tick stays taken after its process has shut down, and no lock is lost', async (t) => {
  const ending = `
    for (const task of cron.getTasks().values()) task.stop()
    redlock.on('lost', () => console.log('lost'))
    console.log(await shouldRun('one-tick', 60_000))
    await redlock.close()`

  for (const expected of ['true\n', 'false\n']) {
    const [child] = startSample(t, 1, (code) => code + ending)
    const { stdout, stderr } = await withTimeout(60_000, child.ended, 'the sample')
    assert.equal(stdout, expected, stderr)
  }
})
