'use strict'

// One process loads the package several times: from two installations, or again after its modules were forgotten. All copies
// have the same memory locks, and recognise each other's errors.
// Cases from other projects: vercel/next.js#7811

const { execFileSync } = require('node:child_process')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const cjs = require('../../..')
const { copyFiles } = require('../../../scripts/support/copy-package.mjs')
const { Child } = require('../../../testbed/child')
const { useCluster } = require('../../../testbed/cluster')
const { getRedisSkipReason } = require('../../../testbed/redis-server')
const { uniqueKey } = require('../../helpers/quorlock')
const { withTimeout } = require('../../../testbed/wait')

/** Another installation, as a dependency of an application may bring it. Returns the path of its entry. */
function install(t) {
  const copy = fs.mkdtempSync(path.join(os.tmpdir(), 'quorlock-copy-'))
  t.after(() => fs.rmSync(copy, { recursive: true, force: true }))
  copyFiles(copy)
  return path.join(copy, 'index.js')
}

test("two copies of the package in one thread share in-memory locks and recognise each other's errors", async (t) => {
  const packages = [cjs, require(install(t))]
  assert.notEqual(packages[0].Redlock, packages[1].Redlock)
  const [one, other] = packages.map(({ Redlock }) => new Redlock({ nodes: 'memory' }))
  const key = uniqueKey()
  const lock = await one.acquire(key, 60_000)
  const error = await other.acquire(key, 5000, { wait: 0 }).catch((reason) => reason)
  for (const { LockError, LockContendedError, LockLostError, isLockError } of packages) {
    assert.ok(error instanceof LockError && error instanceof LockContendedError && isLockError(error))
    assert.ok(!(error instanceof LockLostError))
  }
  await lock.release()
  assert.equal((await other.acquire(key, 5000)).isHeld, true)
  await Promise.all([one.close(), other.close({ timeout: 0 })])
})

test('a FallbackLock refuses a part from another copy of the package, and says so', (t) => {
  const other = require(install(t))
  const [redlock, fallback] = [cjs, other].map(({ Redlock }) => new Redlock({ nodes: 'memory' }))
  t.after(() => Promise.all([redlock.close(), fallback.close()]))

  assert.throws(() => new cjs.FallbackLock(redlock, fallback), { name: 'TypeError', message: /another copy/ })
  assert.throws(() => new cjs.FallbackLock(fallback, 'local'), { name: 'TypeError', message: /another copy/ })
})

test('two copies of the package share in-memory locks even if /proc cannot be read', (t) => {
  const script = `
    const fs = require('node:fs')
    const { readFileSync } = fs
    fs.readFileSync = (file, ...rest) => readFileSync(file === '/proc/self/maps' ? '/nowhere' : file, ...rest)
    const [one, other] = process.argv.slice(1).map((entry) => new (require(entry).Redlock)({ nodes: 'memory' }))
    one.acquire('key', 60_000)
      .then(() => other.acquire('key', 5000, { wait: 0 }))
      .catch((error) => console.log(error.name))
      .finally(() => Promise.all([one.close({ timeout: 0 }), other.close({ timeout: 0 })]))`
  const args = ['--eval', script, require.resolve('../../..'), install(t)]
  assert.equal(execFileSync(process.execPath, args, { encoding: 'utf8' }), 'LockContendedError\n')
})

test('under --permission, a copy of the package in a worker shares in-memory locks with the main thread', {
  skip: process.platform !== 'linux',
}, async (t) => {
  const entries = [require.resolve('../../..'), await install(t)]
  const [one, other] = entries.map((entry) => `new (require(${JSON.stringify(entry)}).Redlock)({ nodes: 'memory' })`)
  const inWorker = `${other}.tryAcquire('key', 5000).then((lock) => console.log(lock ? 'acquired' : 'refused'))`
  const script = `${one}.acquire('key', 60_000)
    .then(() => new worker_threads.Worker(${JSON.stringify(inWorker)}, { eval: true }))`
  const reads = entries.map((entry) => `--allow-fs-read=${path.dirname(entry)}`)
  const args = ['--no-warnings', '--permission', '--allow-addons', '--allow-worker', ...reads, '--eval', script]
  assert.equal(execFileSync(process.execPath, args, { encoding: 'utf8' }), 'refused\n')
})

describe('one installation, loaded many times', { skip: getRedisSkipReason() }, () => {
  const cluster = useCluster(1)

  for (const [thread, output] of [
    ['main', '20\n'],
    ['worker', '20\nexit 0\n'],
  ]) {
    test(`a ${thread} thread that reloads the package twenty times can use every copy, gets no warning, and exits`, async (t) => {
      const script = path.join(__dirname, 'fixtures', 'reloaded.js')
      const child = new Child(script, { args: [thread, cluster.urls[0], uniqueKey()] })
      t.after(() => child.stop())
      const end = await withTimeout(60_000, child.ended, 'the process')
      assert.deepEqual(end, { code: 0, signal: null, stdout: output, stderr: '' })
    })
  }
})
