'use strict'

// Runs the sample of the scaling guide, which needs a Redis Cluster. It gets a real address and patient timeouts.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { startSharded } = require('../../helpers/topologies')
const { Child } = require('../../../testbed/child')
const { withTimeout } = require('../../../testbed/wait')
const { makeWorkspace, readSamples, saveSample, withPatientTimeouts } = require('./samples')

test('the documented sample with sharded: true locks a key and a group of keys on a Redis Cluster', async (t) => {
  const [sample, ...others] = readSamples(['docs/operations/scaling.md'])
  assert.deepEqual(others, [])
  const { servers } = await startSharded(t)
  const { folder } = makeWorkspace({})
  const code = withPatientTimeouts(sample.code).replace('redis://cluster-1:6379', servers[0].url)

  const child = new Child(saveSample(folder, sample, code))
  t.after(() => child.stop())

  const end = await withTimeout(120_000, child.ended, 'the sample')
  assert.deepEqual(end, { code: 0, signal: null, stdout: 'shipping\npaying\n', stderr: '' })
})
