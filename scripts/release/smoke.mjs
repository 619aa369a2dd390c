// Tests a packed release on this platform. `node scripts/release/smoke.mjs <tarball>` installs it into an empty folder,
// and then locks, waits and closes, both in memory and on a real server. It does so in this process, and in processes
// in which only worker threads load the package.
//
// The script starts its own redis-server, unless `--server redis://host:port` names one. It needs no npm packages, so
// with that option it runs in any container that has Node.js.

import assert from 'node:assert/strict'
import { execFile, execSync } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, writeFileSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import { parseArgs, promisify } from 'node:util'
import { Worker } from 'node:worker_threads'
import { RedisServer } from '../../testbed/redis-server.js'

const ttlMs = 30_000
const processTimeoutMs = 120_000

/** Unloading the addon too early crashes about every second process, so ten processes miss it once in 1,000 runs. */
const processesPerBackend = 5

const { values, positionals } = parseArgs({ options: { server: { type: 'string' } }, allowPositionals: true })
const entry = install(resolve(positionals[0]))
const ownServer = values.server ? undefined : await RedisServer.start()

for (const nodes of ['memory', values.server ?? ownServer.url]) {
  // The server has only just started, and a busy machine may be slow to reach it.
  const options = { nodes, restartGuard: false, nodeTimeout: 5000 }

  await lockInThisProcess(options)
  await Promise.all(Array.from({ length: processesPerBackend }, () => lockOnlyInWorkers(options)))
  console.log(`${process.platform} ${process.arch}, Node ${process.version}, ${nodes}: works`)
}

await ownServer?.stop()

/** Returns the path of the installed package's entry point. */
function install(tarball) {
  const folder = mkdtempSync(join(tmpdir(), 'quorlock-smoke-'))
  writeFileSync(join(folder, 'package.json'), '{ "private": true }')
  execSync(`npm install --offline --no-audit --no-fund "${tarball}"`, { cwd: folder, stdio: 'inherit' })
  return createRequire(join(folder, 'package.json')).resolve('quorlock')
}

async function lockInThisProcess(options) {
  const { Redlock } = createRequire(entry)(entry)
  const redlock = new Redlock(options)

  let counter = 0
  const increment = async () => {
    const seen = counter
    await new Promise(setImmediate)
    counter = seen + 1
  }
  await Promise.all(Array.from({ length: 20 }, () => redlock.withLock('counter', ttlMs, increment)))
  assert.equal(counter, 20)

  const lock = await redlock.acquire('key', ttlMs)
  assert.equal(await redlock.tryAcquire('key', ttlMs), null)
  assert.equal(await lock.release(), 'released')

  const worker = new Worker(
    `const { Redlock } = require(${JSON.stringify(entry)})
     new Redlock(${JSON.stringify(options)}).withLock('key', ${ttlMs}, () => {})`,
    { eval: true },
  )
  assert.deepEqual(await once(worker, 'exit'), [0])

  await redlock.close()
}

/** Rejects if the process crashes or hangs. */
async function lockOnlyInWorkers(options) {
  const script = join(import.meta.dirname, 'smoke-workers.cjs')
  const args = [script, entry, JSON.stringify(options)]
  const { stdout } = await promisify(execFile)(process.execPath, args, { timeout: processTimeoutMs })
  assert.equal(stdout.trim(), '4 workers held the lock')
}
