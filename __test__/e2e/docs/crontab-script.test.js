'use strict'

// The crontab script of docs/recipes/crontab.md holds its lock until all that the program has started has ended,
// and leaves nothing running without the lock.
// Cases from other projects: asklokesh/loki-mode#59

const assert = require('node:assert/strict')
const { once } = require('node:events')
const fs = require('node:fs')
const path = require('node:path')
const { before, beforeEach, describe, test } = require('node:test')
const { Child } = require('../../../testbed/child')
const { useCluster } = require('../../../testbed/cluster')
const { waitFor, withTimeout } = require('../../../testbed/wait')
const { makeWorkspace, readSamples, withNodes, withPatientTimeouts } = require('./samples')

const PROGRAM = "'df', ['-h']"
const IGNORES_SIGTERM = "trap '' TERM; echo started; sleep 60 | cat"
const script = readSamples(['docs/recipes/crontab.md']).find(({ code }) => code.includes(PROGRAM))

describe('the script of the crontab recipe', { skip: process.platform === 'win32' }, () => {
  const cluster = useCluster(3)
  let folder

  before(() => {
    ;({ folder } = makeWorkspace())
  })

  beforeEach(() => cluster.all('FLUSHALL'))

  function start(t, command, ttlMs = 30_000) {
    const nodes = cluster.urls.map((url) => new URL(url).host)
    const file = path.join(folder, `${t.name.replaceAll(' ', '-')}.js`)
    const code = withNodes(withPatientTimeouts(script.code), nodes)
      .replace(PROGRAM, JSON.stringify(['sh', ['-c', command]]).slice(1, -1))
      .replace('30_000', ttlMs)
    fs.writeFileSync(file, code)
    const child = new Child(file, { cwd: folder })
    t.after(() => child.stop())
    return child
  }

  test('the documented crontab script ends its whole shell pipeline on SIGTERM', async (t) => {
    const child = start(t, 'kill $PPID; sleep 60 | cat') // as early as possible
    await withTimeout(40_000, child.ended, 'nobody has its output any more')
  })

  test('the documented crontab script lets its program clean up after SIGTERM', async (t) => {
    const child = start(t, "trap 'sleep 0.2; echo clean; exit 4' TERM; kill $PPID; while :; do sleep 0.1; done")
    const { code, stdout } = await withTimeout(40_000, child.ended, 'the script')
    assert.deepEqual({ code, stdout }, { code: 4, stdout: 'clean\n' })
  })

  test('killing the documented crontab script with SIGKILL also ends the program that it started', async (t) => {
    const child = start(t, IGNORES_SIGTERM)
    await waitFor(() => child.stdout.includes('started'), { deadline: 60_000 })

    child.kill('SIGKILL')
    await withTimeout(40_000, child.ended, 'nobody has its output any more')
  })

  // macOS has no `timeout`.
  test('the watchdog also reaches a program under timeout --foreground', {
    skip: process.platform !== 'linux',
  }, async (t) => {
    const child = start(t, "timeout --foreground 60 sh -c 'echo started; sleep 60'; true")
    await waitFor(() => child.stdout.includes('started'), { deadline: 60_000 })

    child.kill('SIGKILL')
    await withTimeout(40_000, child.ended, 'nobody has its output any more')
  })

  test('the documented crontab script ends its program if the lock is lost', async (t) => {
    const child = start(t, IGNORES_SIGTERM, 5000)
    await waitFor(() => child.stdout.includes('started'), { deadline: 60_000 })

    await cluster.all('SET', 'lock:disks', 'another holder')
    const { code, stderr } = await withTimeout(50_000, child.ended, 'nobody has its output any more')
    assert.equal(code, 1)
    assert.match(stderr, /LockLostError/)
  })

  test('the documented crontab script keeps the lock until the background processes of the job have ended', async (t) => {
    const child = start(t, '(sleep 1; touch done) & exit 3')
    const [code] = await once(child.process, 'exit')
    assert.ok(fs.existsSync(path.join(folder, 'done')))
    assert.equal(code, 3)
  })
})
