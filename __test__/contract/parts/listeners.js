'use strict'

// How listeners receive the 'lost' event and the events of the nodes.

const { test } = require('node:test')
const events = require('node:events')
const assert = require('node:assert/strict')
const { connectAllNodes, createRedlock, FOR_NEW_PREFIX, uniqueKey } = require('../../helpers/quorlock')
const { waitFor, withTimeout } = require('../../../testbed/wait')

module.exports = (backend) => {
  test("events.once() from node:events resolves with the 'lost' event of a Redlock", async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const lost = events.once(redlock, 'lost')
    const { key } = await redlock.acquire(uniqueKey(), 1000)
    // A held lock does not keep the process alive, but the timer of this wait does.
    const [event] = await withTimeout(20_000, lost, "the 'lost' event")
    assert.equal(event.key, key)
  })

  test("a once() listener receives only the first 'lost' event, and an on() listener receives all until off()", async (t) => {
    const redlock = createRedlock(t, backend.nodes)
    const heard = []
    const listener = ({ key }) => heard.push(key)
    redlock.on('lost', listener).once('lost', () => heard.push('once'))
    const acquireAndLetExpire = async (key) => {
      const lock = await redlock.acquire(key, 500, { wait: 60_000 })
      await waitFor(() => lock.signal.aborted)
    }
    await acquireAndLetExpire('first')
    await acquireAndLetExpire('second')
    redlock.off('lost', listener)
    await acquireAndLetExpire('third')
    assert.deepEqual(heard, ['first', 'once', 'second'])
  })

  // Both instances share their connections, and the restart guard judges young servers again for each new prefix.
  test("a later instance with another keyPrefix emits 'nodeUp' for every node, and no 'nodeDown'", async (t) => {
    await connectAllNodes(t, backend.nodes, FOR_NEW_PREFIX)
    const redlock = createRedlock(t, backend.nodes, {
      ...FOR_NEW_PREFIX,
      keyPrefix: `${backend.keyPrefix ?? ''}later:`,
    })
    const up = new Set()
    const down = []
    redlock.on('nodeUp', ({ node }) => up.add(node)).on('nodeDown', (event) => down.push(event))

    await redlock.connect({ timeout: 60_000 })
    const hasReported = ({ name }) => up.has(name) || down.some(({ node }) => node === name)
    await waitFor(() => redlock.stats().nodes.every(hasReported), { what: 'every node is announced' })

    assert.deepEqual(down, [])
  })
}
