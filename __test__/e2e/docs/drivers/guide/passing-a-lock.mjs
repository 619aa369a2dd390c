import assert from 'node:assert/strict'
import { waitFor } from '../../../../../testbed/wait.js'
import { PATIENT } from '../../../../helpers/timeouts.js'

/** Returns a `Redlock` that stands for a third process. */
function connect({ nodes, require }) {
  const { Redlock } = require('quorlock')
  return new Redlock({ nodes: nodes[0], ...PATIENT })
}

export default {
  'request.mjs': async ({ requestExport, cancelExport, queue }, tools) => {
    const stranger = connect(tools)

    const job = await requestExport('ann')
    assert.equal(await requestExport('ann'), undefined, 'the key stays taken after the request')
    assert.equal(await stranger.tryAcquire('lock:user:ann', 5000), null)
    assert.equal(await queue.count(), 1)

    await cancelExport(job)
    assert.equal(await queue.count(), 0)
    assert.equal(await stranger.isLocked('lock:user:ann'), false)

    await queue.close()
    await assert.rejects(requestExport('ann'), /Connection is closed/)
    assert.equal(await stranger.isLocked('lock:user:ann'), false, 'a job that was not queued leaves no ticket')
  },

  'worker.mjs': async ({ startWorker }, tools) => {
    const { requestExport, queue } = await tools.load('./request.mjs')
    const stranger = connect(tools)
    const events = []

    // The stranger is waiting before the worker starts, and still gets the key only after the job's first run.
    const job = await requestExport('ann')
    const waiter = stranger.withLock('lock:user:ann', 5000, () => events.push('stranger'), { wait: 60_000 })
    await waitFor(() => stranger.stats().waiting === 1)

    const worker = startWorker(async ({ signal, mustCheckAgain }) => {
      assert.equal(signal.aborted, false)
      assert.equal(await stranger.isLocked('lock:user:ann'), true)
      events.push(mustCheckAgain ? 'without the ticket' : 'with the ticket')
      if (events.length === 1) throw new Error('the first run fails')
    })
    await Promise.all([waiter, waitFor(() => job.isCompleted())])
    assert.equal(events[0], 'with the ticket')
    assert.deepEqual(events.slice(1).sort(), ['stranger', 'without the ticket'])

    // A ticket that nobody redeems blocks its key only until it expires, and its job then locks as usual.
    const lock = await stranger.acquire('lock:user:ann', 60_000)
    const ticket = await lock.transfer(100)
    await waitFor(async () => !(await stranger.isLocked('lock:user:ann')))
    const late = await queue.add('export', { key: 'lock:user:ann', ticket })
    await waitFor(() => late.isCompleted())
    assert.deepEqual(events.slice(3), ['without the ticket'])

    // The default wait is longer than that of waitFor().
    await queue.pause()
    const retry = await queue.add('export', { key: 'lock:user:ann', ticket }, { attempts: 10, backoff: 100 })
    const behind = await requestExport('ann')
    await queue.resume()
    await waitFor(async () => (await behind.isCompleted()) && retry.isCompleted())
    assert.deepEqual(events.slice(4), ['with the ticket', 'without the ticket'])

    await worker.close()
  },
}
