'use strict'

// Helpers for tests that run other libraries, which testbed/peers.js loads.

const assert = require('node:assert/strict')
const { getPeerVersion, loadPeer } = require('../../testbed/peers')

/**
 * Opens ioredis clients for `urls` and closes them after test `t`. Waits for their connections, unless `lazyConnect` is
 * set. An 'error' event of a client does not end the test.
 */
async function connectIoredis(t, urls, options = {}) {
  const { Redis } = loadPeer('ioredis')
  const clients = urls.map((url) => {
    const client = new Redis(url, options)
    client.on('error', () => {})
    return client
  })
  t.after(() => {
    for (const client of clients) client.disconnect()
  })
  if (!options.lazyConnect) {
    await Promise.all(clients.map((client) => client.ping().catch(() => {})))
  }
  return clients
}

/**
 * Reports a defect of another library, for the tests in __test__/compat/defects. It fails if the installed version no longer
 * has the defect, because the test and the comparison in the documentation are then out of date.
 */
function assertDefect(t, peer, { fails, seen }) {
  const name = getPeerVersion(peer.name)
  t.diagnostic(`${name}: ${seen}`)
  assert.ok(fails, `${name} no longer fails here (${seen}); take it out of this test and of the documentation`)
}

module.exports = { assertDefect, connectIoredis }
