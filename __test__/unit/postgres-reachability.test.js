'use strict'

// A FallbackLock leaves a Postgres that seems unreachable early, so a healthy one must not seem so.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { Reachability } = require('../../dist/postgres/reachability')
const { blockEventLoop, sleep, waitFor } = require('../../testbed/wait')

test('a request that hangs for good only counts until Postgres answers another', async () => {
  const reachability = new Reachability()
  reachability.onRequest()
  await waitFor(() => reachability.isUnreachable)

  await reachability.watch(Promise.resolve())
  await sleep(700)
  assert.equal(reachability.isUnreachable, false)
})

test('a blocked event loop is not taken for a silent Postgres', () => {
  const reachability = new Reachability()
  reachability.onRequest()

  blockEventLoop(600)
  assert.equal(reachability.isUnreachable, false)
})
