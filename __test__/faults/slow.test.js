'use strict'

// Nodes that are slow or silent, but not down. crates/core/src/tests/slow.rs has the exact times. Here, a `nodeTimeout` that
// never ends shows that a reaction does not wait for it.

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { withTimeout } = require('../../testbed/wait')
const { uniqueKey } = require('../helpers/quorlock')
const { SIDE_BY_SIDE } = require('../helpers/suite')
const { setUp } = require('./fault')

const NEVER_DOWN = { options: { nodeTimeout: 3_600_000 } }

describe('nodes that are slow or silent', SIDE_BY_SIDE, () => {
  test('close() waits neither for a holder nor for silent nodes for long', async (t) => {
    const { nodes, redlock } = await setUp(t, NEVER_DOWN)
    const lock = await redlock.acquire(uniqueKey(), 60_000)
    for (const { proxy } of nodes) proxy.toClient.hold()

    await withTimeout(50_000, redlock.close(), 'close()')
    assert.equal(lock.isHeld, false)
  })
})
