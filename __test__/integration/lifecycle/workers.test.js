'use strict'

// Worker threads use the package, and some are terminated while they hold locks or wait for them. All threads of a process
// share its memory nodes and its I/O thread. The locks that a thread leaves expire, and other calls go on.

const path = require('node:path')
const { Worker } = require('node:worker_threads')
const { once } = require('node:events')
const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { useCluster } = require('../../../testbed/cluster')
const { Child } = require('../../../testbed/child')
const { randomFrom } = require('../../property/multi-process/random')
const { countThreads } = require('../../helpers/leak')
const { procSkipReason } = require('../../helpers/proc')
const { connectRedlock, uniqueKey } = require('../../helpers/quorlock')
const { sleep, waitFor, withTimeout } = require('../../../testbed/wait')

/** `scripts/sanitizer.mjs` asks for more. */
const TERMINATIONS = Number(process.env.QUORLOCK_TEST_TERMINATIONS ?? 20)
/** The locks of the workers are renewed, so they only expire if the end of their thread stops that. */
const TTL = 5000
/** A call with these options polls so rarely that only a release or an expiry can end its wait. */
const NO_POLL = { wait: 120_000, retryDelay: 100_000 }

const SCRIPT = path.join(__dirname, 'fixtures', 'worker.js')

describe('worker threads', () => {
  const cluster = useCluster(3)

  function startWorker(t, workerData) {
    const worker = new Worker(SCRIPT, { workerData })
    t.after(() => worker.terminate())
    return worker
  }
  const nextMessage = async (worker) => (await once(worker, 'message'))[0]

  for (const [kind, nodesOf] of Object.entries({ memory: () => 'memory', Redis: () => cluster.urls })) {
    test(`four worker threads that increment a counter under a lock in ${kind} lose no update`, async (t) => {
      const counter = new Int32Array(new SharedArrayBuffer(4))
      const data = { nodes: nodesOf(), task: 'increment', key: uniqueKey(), counter, times: 100 }
      const workers = Array.from({ length: 4 }, () => startWorker(t, data))
      const codes = await withTimeout(60_000, Promise.all(workers.map((worker) => once(worker, 'exit'))), 'the workers')
      assert.deepEqual(codes.flat(), [0, 0, 0, 0])
      assert.equal(counter[0], 400)
    })

    test(`successive worker threads can lock in ${kind} when the main thread never loads the package`, async (t) => {
      const child = new Child(SCRIPT, { args: [nodesOf(), uniqueKey()] })
      t.after(() => child.stop())
      const end = await withTimeout(20_000, child.ended, 'the process')
      assert.deepEqual(end, { code: 0, signal: null, stdout: 'true 0\n'.repeat(3), stderr: '' })
    })

    for (const when of ['before', 'while', 'after']) {
      test(`the next waiter gets a lock in ${kind} if a worker thread is terminated ${when} it acquires that lock`, async (t) => {
        const nodes = nodesOf()
        const redlock = await connectRedlock(t, nodes)
        const terminateWorker = async (key) => {
          const holder = await redlock.acquire(key, TTL, { renew: true, wait: 60_000 })
          const worker = startWorker(t, { nodes, task: 'queue', key, ttl: TTL, times: 20 })
          const messages = []
          worker.on('message', (word) => messages.push(word))
          await waitFor(() => messages.includes('asked'))
          const waiting = redlock.acquire(key, 10_000, NO_POLL)
          if (when === 'before') await worker.terminate()
          const releasing = holder.release()
          if (when === 'after') await waitFor(() => messages.includes('held'))
          await worker.terminate()
          assert.equal(await releasing, 'released')
          const lock = await withTimeout(10 * TTL, waiting, 'the next call')
          assert.equal(await lock.release(), 'released')
          assert.ok(messages.filter((word) => word === 'held').length <= 1)
        }
        await Promise.all([uniqueKey(), uniqueKey(), uniqueKey()].map(terminateWorker))
      })
    }
  }

  test('worker threads that are terminated at random moments, even during startup, leave no keys or threads behind', async (t) => {
    const random = randomFrom(Number(process.env.QUORLOCK_TEST_SEED ?? 7))
    const redlock = await connectRedlock(t, cluster.urls)
    const lock = await redlock.acquire(uniqueKey(), 5000, { renew: true })
    const before = countThreads()
    const key = uniqueKey()
    for (let begun = 0; begun < TERMINATIONS; begun += 4) {
      const nodes = random() < 0.3 ? 'memory' : cluster.urls
      const workers = Array.from({ length: 4 }, () =>
        startWorker(t, { nodes, task: 'busy', key: `${key}:${random()}`, ttl: TTL }),
      )
      const ends = workers.map(async (worker) => {
        // Half of the workers are busy by then. The others may still be starting.
        if (random() < 0.5) assert.equal(await nextMessage(worker), 'busy')
        await sleep(random() * 100)
        await worker.terminate()
      })
      await withTimeout(30_000, Promise.all(ends), 'the ends of four workers')
    }
    await waitFor(async () => (await cluster.all('KEYS', `${key}:*`)).flat().length === 0, { deadline: 90_000 })
    await t.test('terminated workers leave no threads behind', { skip: procSkipReason }, () =>
      waitFor(() => countThreads() <= before, { what: `again ${before} threads` }),
    )
    assert.equal(lock.isHeld, true)
    assert.equal(await lock.release(), 'released')
  })
})
