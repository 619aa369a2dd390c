'use strict'

// The mock timers of node:test. Those of Jest and Vitest are in __test__/nestjs/runners.test.js.

const assert = require('node:assert/strict')
const { execFile } = require('node:child_process')
const { describe, test } = require('node:test')
const { promisify } = require('node:util')
const { useCluster } = require('../../../testbed/cluster')
const { SIDE_BY_SIDE } = require('../../helpers/suite')
const { PATIENT } = require('../../helpers/timeouts')

const FIXTURE = require.resolve('./fixtures/mocked-timers')

describe('locks on real servers while node:test mocks the timers', SIDE_BY_SIDE, () => {
  const cluster = useCluster(3)

  for (const order of ['before', 'after']) {
    test(`locking, renewal, waiting and close() work if the timers are mocked ${order} quorlock is loaded`, async () => {
      const args = [FIXTURE, order, JSON.stringify({ nodes: cluster.urls, ...PATIENT })]

      const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: 120_000 })

      assert.deepEqual(stdout.trim().split('\n'), ['locked', 'renewed', 'ERR_LOCK_CONTENDED', 'closed'])
    })
  }
})
