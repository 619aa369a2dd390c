'use strict'

// A leader keeps its process alive, but only until its instance has closed.

const assert = require('node:assert/strict')
const { execFile } = require('node:child_process')
const { test } = require('node:test')
const { promisify } = require('node:util')

/** Resolves with the output of a process that has nothing else to keep it alive. */
async function run(body) {
  const program = `
    const { FallbackLock, Redlock } = require(${JSON.stringify(require.resolve('../..'))})
    const pause = () => new Promise((resolve) => setTimeout(resolve, 50).unref())
    ${body}`

  const { stdout } = await promisify(execFile)(process.execPath, ['--eval', program], { timeout: 30_000 })
  return stdout
}

for (const instance of [
  "new Redlock({ nodes: 'memory' })",
  "new FallbackLock(new Redlock({ nodes: 'memory' }), 'local')",
]) {
  test(`a leader that hangs does not keep its process alive after close() of a ${instance}`, async () => {
    const stdout = await run(`
      const redlock = ${instance}
      redlock.runAsLeader('leader', 60_000, async () => {
        await pause()
        redlock.close({ timeout: 0 }).then(() => console.log('closed'))
        await new Promise(() => {})
      })`)
    assert.equal(stdout, 'closed\n')
  })
}

test("a leader that its caller's signal has stopped keeps its process alive until it has cleaned up", async () => {
  const stdout = await run(`
    const stop = new AbortController()
    new Redlock({ nodes: 'memory' }).runAsLeader('leader', 60_000, async () => {
      stop.abort()
      await pause()
      console.log('cleaned up')
    }, { signal: stop.signal })`)
  assert.equal(stdout, 'cleaned up\n')
})
