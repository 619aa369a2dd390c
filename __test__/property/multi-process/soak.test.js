'use strict'

// Looks for leaks after random work, while one node at a time is stopped and continued. QUORLOCK_SOAK_SECONDS sets the
// length, and QUORLOCK_SOAK_SEED repeats a run.

const path = require('node:path')
const { test } = require('node:test')
const assert = require('node:assert/strict')
const { Child } = require('../../../testbed/child')

const seconds = Number(process.env.QUORLOCK_SOAK_SECONDS ?? 6)
const seed = Number(process.env.QUORLOCK_SOAK_SEED ?? Math.floor(Math.random() * 2 ** 32))

test(`${seconds} s of random lock calls leak no keys, memory, timers or sockets`, {
  timeout: (seconds + 60) * 1000,
}, async (t) => {
  t.diagnostic(`QUORLOCK_SOAK_SEED=${seed}`)
  const child = new Child(path.join(__dirname, 'soak.js'), {
    args: [seconds, seed],
    execArgv: [
      '--expose-gc',
      '--max-semi-space-size=1',
      '--disable-warning=QUORLOCK_LOST',
      '--disable-warning=QUORLOCK_TTL',
    ],
  })
  t.after(() => child.stop())
  const { code, stdout, stderr } = await child.ended
  for (const line of stdout.trim().split('\n')) t.diagnostic(line)
  assert.equal(stderr, '')
  assert.equal(code, 0)
})
