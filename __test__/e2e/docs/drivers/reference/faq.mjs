import assert from 'node:assert/strict'
import { createRequire } from 'node:module'
import { PATIENT } from '../../../../helpers/timeouts.js'

const { getStateAfter, sleep, waitFor } = createRequire(import.meta.url)('../../../../../testbed/wait')

const times = (length, call) => Promise.all(Array.from({ length }, call))

/** Returns a `Redlock` that stands for another process. */
function connect({ nodes, require }) {
  const { Redlock } = require('quorlock')
  return new Redlock({ nodes: nodes[0], ...PATIENT })
}

export default {
  'permits.mjs': async ({ withPermits }, tools) => {
    const other = connect(tools)
    const countPermits = async () => (await other.listLocks('lock:gpu')).length

    // Without the second lock, these jobs would each get some permits, and wait for the rest until their timeout.
    let running = 0
    await times(4, () =>
      withPermits(3, async (signal) => {
        running += 1
        assert.ok((await countPermits()) >= 3) // the next job may have the fourth
        assert.equal(running, 1)
        assert.equal(signal.aborted, false)
        running -= 1
      }),
    )

    await times(2, () =>
      withPermits(2, async () => {
        running += 1
        await waitFor(() => running === 2, { what: 'two jobs that fit within the limit run side by side' })
      }),
    )

    const holder = await other.acquire('lock:gpu', 60_000, { limit: 4 })
    const order = []
    const jobs = Promise.all([withPermits(4, () => order.push('large')), withPermits(1, () => order.push('small'))])
    await waitFor(async () => (await countPermits()) === 4)
    await holder.release()
    await jobs
    assert.deepEqual(order, ['large', 'small'])

    await assert.rejects(withPermits(5, assert.fail), RangeError)
    await assert.rejects(
      withPermits(4, () => Promise.reject(new Error('the work failed'))),
      /the work failed/,
    )
    assert.equal(await countPermits(), 0)
  },

  'priority.mjs': async ({ runUrgently, runInBackground }) => {
    const order = []
    let urgent

    await times(10, () =>
      runInBackground(async () => {
        order.push('background')
        urgent ??= runUrgently(() => order.push('urgent'))
        await sleep(10)
      }),
    )
    await urgent

    assert.equal(order.length, 11)
    assert.equal(order.indexOf('urgent'), 1)
  },

  'waiters.mjs': async ({ runUnlessCrowded }, tools) => {
    const other = connect(tools)
    const holder = await other.acquire('lock:stock', 60_000)

    const admitted = times(10, () => runUnlessCrowded(() => 'done'))
    await waitFor(async () => (await other.listLocks('lock:stock:waiters')).length === 10)
    assert.equal(await runUnlessCrowded(assert.fail), undefined)
    assert.equal(await getStateAfter(100, admitted), 'pending')

    await holder.release()
    assert.deepEqual(await admitted, Array(10).fill('done'))
    assert.equal(await runUnlessCrowded(() => 'done'), 'done')
  },
}
