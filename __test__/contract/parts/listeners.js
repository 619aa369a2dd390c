'use strict'

// How listeners receive the 'lost' event.

const { test } = require('node:test')
const events = require('node:events')
const assert = require('node:assert/strict')
const { createRedlock, uniqueKey } = require('../../helpers/quorlock')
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
}
