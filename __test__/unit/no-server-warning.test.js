'use strict'

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { formatNoServerWarning } = require('../../dist/engine/node-reports')

const TIMEOUT = 'no answer within 2000 ms (connectTimeout)'

test('a refused connection to localhost produces the hint to start Redis, whatever the system or its language', () => {
  for (const message of [
    'connect to 127.0.0.1:7000: Connection refused (os error 111)',
    'connect to [::1]:7000: Connection refused (os error 61)',
    'connect to 127.0.0.1:7000: Es konnte keine Verbindung hergestellt werden. (os error 10061)',
    'connect to 127.0.0.1:7000: connection refused',
  ]) {
    assert.match(formatNoServerWarning('node', message), /^node refused the connection\. .*--port 7000`/, message)
  }
})

test('a connection to localhost that times out produces the hint to start Redis', () => {
  const warning = formatNoServerWarning('node', `connect to 127.0.0.1:7000: ${TIMEOUT}`)
  assert.match(warning, /^node did not accept the connection in time\. .*--port 7000`/)
})

test('the hint to start a local Redis is not given for failures that a local server would not fix', () => {
  for (const message of [
    'connect to 10.0.0.1:7000: Connection refused (os error 111)',
    `connect to 10.0.0.1:7000: ${TIMEOUT}`,
    `connect to 127.0.0.1:7000: accepted, but ${TIMEOUT}`,
    `connect to 127.0.0.1:7000: ${TIMEOUT}. The Sentinels name this address`,
    'connect to 127.0.0.1:7000: Connection refused (os error 111). The Sentinels name this address',
    'connect to 127.0.0.1:7000: Too many open files (os error 24)',
  ]) {
    assert.equal(formatNoServerWarning('node', message), undefined, message)
  }
})
