'use strict'

// The client with which the examples and their tests send requests. If it hangs, so does the whole run.

const assert = require('node:assert/strict')
const { once } = require('node:events')
const { createServer } = require('node:http')
const { test } = require('node:test')
const { setFlagsFromString } = require('node:v8')
const { runInNewContext } = require('node:vm')
const { load } = require('./built')

setFlagsFromString('--expose-gc')
const collectGarbage = runInNewContext('gc')

test('a request without an answer ends after a minute, even if garbage has been collected', {
  timeout: 120_000,
}, async (t) => {
  const { Client } = await load('shared/client.mjs')
  const server = createServer().listen(0, '127.0.0.1')
  t.after(() => server.close().closeAllConnections())
  await once(server, 'listening')
  const application = { url: `http://127.0.0.1:${server.address().port}`, gone: new AbortController().signal }

  t.mock.timers.enable({ apis: ['setTimeout'] })
  const answer = new Client(application).get('/')
  await once(server, 'request')
  collectGarbage()
  t.mock.timers.tick(60_000)

  assert.equal((await answer).body.code, 'UNREACHABLE')
})
