'use strict'

// Runs `quorlock` as an operator does.

const { spawn } = require('node:child_process')
const path = require('node:path')
const { Child } = require('../../../testbed/child')
const { withTimeout } = require('../../../testbed/wait')
const { PATIENT } = require('../../helpers/timeouts')

const main = path.join(__dirname, '../../../dist/cli/main.js')

/**
 * @param {string[]} urls the nodes
 * @returns {Promise<{ code: number, stdout: string, stderr: string, ms: number }>}
 */
async function quorlock(urls, ...words) {
  const since = performance.now()
  const env = { ...process.env, QUORLOCK_NODES: urls.join() }
  const child = spawn(process.execPath, [main, ...words], { env, stdio: ['ignore', 'pipe', 'pipe'] })
  const output = { stdout: '', stderr: '' }
  for (const name of ['stdout', 'stderr']) {
    child[name].setEncoding('utf8').on('data', (text) => {
      output[name] += text
    })
  }
  const code = await withTimeout(60_000, new Promise((resolve) => child.on('close', resolve)), words.join(' '))
  return { code, ...output, ms: performance.now() - since }
}

/** Like quorlock(), but passes `--json` and resolves with the parsed output. */
const runForJson = async (urls, ...words) => JSON.parse((await quorlock(urls, ...words, '--json')).stdout)

/** Starts a service process that reports `host` as its host name. `do` runs an action there and resolves with its result. */
function startProcess(t, service, options, host, env = {}) {
  const child = new Child(path.join(__dirname, 'fixtures', 'service.js'), {
    args: [JSON.stringify({ ...PATIENT, ...options })],
    env: { ...env, OTEL_SERVICE_NAME: service, ...(host && { TEST_HOST: host }) },
  })
  t.after(() => child.stop())
  return {
    child,
    do: (name, ...args) => {
      child.send([name, ...args])
      return child.message(undefined, 60_000)
    },
  }
}

module.exports = { main, quorlock, runForJson, startProcess }
