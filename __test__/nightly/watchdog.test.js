'use strict'

// The limits of the watchdog, in virtual time, with the examples' client and a server that never answers.

const assert = require('node:assert/strict')
const { once } = require('node:events')
const { createServer } = require('node:http')
const { test } = require('node:test')
const { load } = require('../e2e/examples/built')
const { Watchdog } = require('./watchdog')

const LIMITS = { unansweredMs: 5000, refusedMs: 3000, totalMs: 20_000 }

async function setUp(t) {
  const { Client } = await load('shared/client.mjs')
  const server = createServer().listen(0, '127.0.0.1')
  t.after(() => server.close().closeAllConnections())
  await once(server, 'listening')

  const gone = new AbortController()
  const application = { url: `http://127.0.0.1:${server.address().port}`, gone: gone.signal, output: 'last words\n' }
  const client = new Client(application)

  let nowMs = 0
  t.mock.method(performance, 'now', () => nowMs)
  t.mock.timers.enable({ apis: ['setTimeout', 'setInterval'] })
  const advance = (ms) => {
    nowMs += ms
    t.mock.timers.tick(ms)
  }

  const { mock } = t.mock.method(console, 'error', () => {})
  const lastReport = () => mock.calls.at(-1).arguments[0]

  const watchdog = new Watchdog('the test', LIMITS)
  watchdog.watch(client, new Map([[application, 'the shop']]))
  return { watchdog, client, server, application, gone, advance, lastReport }
}

test('the watchdog names a request that a running process leaves unanswered', async (t) => {
  const { watchdog, client, server, application, gone, advance } = await setUp(t)
  const answer = client.post('/orders', { id: 7 })
  await once(server, 'request')

  advance(5000)
  assert.equal(watchdog.longestSilenceMs(application), 5000)
  assert.equal(watchdog.signal.aborted, false)

  advance(1000)
  assert.equal(watchdog.signal.reason?.message, 'the shop has not answered POST /orders {"id":7} for 6 s')

  // If the request ended during the next test, clearing its mocked timer would remove one of that test's timers.
  gone.abort()
  await answer
})

test('the watchdog forgets a request whose process has been frozen or killed', async (t) => {
  const { watchdog, client, server, gone, advance } = await setUp(t)
  const answer = client.get('/orders')
  await once(server, 'request')
  gone.abort()
  await answer

  advance(6000)
  assert.equal(watchdog.signal.aborted, false)
})

test('the watchdog gives up on a lasting refusal, and quotes the last answer', async (t) => {
  const { Journal } = await load('shared/journal.mjs')
  const { watchdog, advance } = await setUp(t)
  const refuse = async () => {
    advance(4000)
    return { status: 503, retryAfter: 0.001, body: { code: 'BUSY' } }
  }

  await assert.rejects(watchdog.insist('the order', new Journal(), refuse), {
    message: 'the order has been refused for 4 s. The last answer was 503 {"code":"BUSY"}',
  })
})

test("when time runs out, the watchdog prints the unfinished steps and the processes' output", async (t) => {
  const { watchdog, advance, lastReport } = await setUp(t)
  await watchdog.track('the start', Promise.resolve())
  watchdog.track('the shutdown', new Promise(() => {}))

  advance(20_000)
  assert.match(lastReport(), /Waiting for:\n {2}the shutdown, for 20 s\n.*the shop:\n {2}last words$/s)
})
