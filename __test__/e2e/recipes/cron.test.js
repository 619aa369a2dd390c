'use strict'

// With the run coordinator for node-cron in docs/guide/scheduled-jobs.md, only one of three processes runs each tick.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { test } = require('node:test')
const { makeWorkspace, readSamples, withNodes, withPatientTimeouts } = require('../docs/samples')
const { Child } = require('../../../testbed/child')
const { useCluster } = require('../../../testbed/cluster')
const { waitFor } = require('../../../testbed/wait')

const cluster = useCluster(3)

test('with the documented node-cron recipe, only one of three processes executes each scheduled run', async (t) => {
  const { folder } = await makeWorkspace()
  const { code } = readSamples(['docs/guide/scheduled-jobs.md']).find(({ name }) => name === 'report.mjs')
  const file = path.join(folder, 'cron.js')
  const nodes = cluster.urls.map((url) => new URL(url).host)
  fs.writeFileSync(file, withNodes(withPatientTimeouts(code).replace('0 3 * * *', '* * * * * *'), nodes))
  const children = Array.from({ length: 3 }, () => new Child(file))
  t.after(() => Promise.all(children.map((child) => child.stop())))
  const ticks = () => children.flatMap(({ stdout }) => stdout.match(/^report .*$/gm) ?? [])
  await waitFor(() => ticks().length >= 4, { deadline: 60_000, what: 'four ticks have run' })
  assert.equal(new Set(ticks()).size, ticks().length)
})
