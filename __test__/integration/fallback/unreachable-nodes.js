'use strict'

// Addresses where no node answers, and helpers for tests of a Redlock with a fallback.

const { TIMING } = require('../../../dist/options/timing')
const { freePort } = require('../../../testbed/ports')
const { createRedlock, uniqueKey } = require('../../helpers/quorlock')
const { waitFor } = require('../../../testbed/wait')

// In the tests that load this file, calls go to the fallback as soon as the nodes are down.
TIMING.fallbackAfter = 0

/** Three addresses where nobody listens. */
async function getUnreachableUrls() {
  const ports = await Promise.all([freePort(), freePort(), freePort()])
  return ports.map((port) => `redis://127.0.0.1:${port}`)
}

/** A Redlock that cannot reach its nodes, and knows it. */
async function openWithNodesDown(t, options = {}) {
  const redlock = createRedlock(t, await getUnreachableUrls(), { fallback: 'local', ...options })
  await waitFor(() => redlock.stats().nodes.every(({ state }) => state === 'down'), { what: 'every node is down' })
  return redlock
}

/** Whether the fallback, and not the nodes, gives a lock to a call with these options. */
const fallsBack = (redlock, options) => redlock.withLock(uniqueKey(), 20_000, (lock) => lock.degraded, options)

/** Returns an array that collects the `degraded` events of `redlock`. */
function recordDegradedEvents(redlock) {
  const changes = []
  redlock.on('degraded', (event) => changes.push(event))
  return changes
}

module.exports = { getUnreachableUrls, openWithNodesDown, fallsBack, recordDegradedEvents }
