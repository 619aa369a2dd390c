'use strict'

// Part of smoke.mjs: a process in which only worker threads load the package, one after the other, as they do under
// Vitest or Piscina. Node.js unloads an addon when the last thread that loaded it ends, and the process crashes if the
// addon's I/O thread is still running then. The arguments are the package's entry point and the options as JSON.

const { once } = require('node:events')
const { setTimeout: sleep } = require('node:timers/promises')
const { Worker, isMainThread, parentPort, workerData } = require('node:worker_threads')

async function runWorkers(entry, options) {
  let holders = 0
  for (let i = 0; i < 4; i++) {
    const worker = new Worker(__filename, { workerData: { entry, options } })
    worker.on('message', () => holders++)
    await once(worker, 'exit')
  }

  // The crash comes only when the I/O thread next wakes up.
  await sleep(1500)
  console.log(`${holders} workers held the lock`)
}

/** Does not close the instance, because the workers of a pool rarely do. */
function lock({ entry, options }) {
  const { Redlock } = require(entry)
  return new Redlock(options).withLock(`workers:${process.pid}`, 30_000, () => parentPort.postMessage('held'))
}

if (isMainThread) runWorkers(process.argv[2], JSON.parse(process.argv[3]))
else lock(workerData)
