'use strict'

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { formatNoServerWarning } = require('../../dist/engine/node-reports')

const TIMEOUT = 'no answer within 2000 ms (connectTimeout)'

test('a refused connection on loopback gets the hint on every system, and in every language', () => {
  for (const message of [
    'connect to 127.0.0.1:7000: Connection refused (os error 111)',
    'connect to [::1]:7000: Connection refused (os error 61)',
    'connect to 127.0.0.1:7000: Es konnte keine Verbindung hergestellt werden. (os error 10061)',
    'connect to 127.0.0.1:7000: connection refused',
  ]) {
    assert.match(formatNoServerWarning('node', message), /^node refused the connection\. .*--port 7000`/, message)
  }
})

test('a connection on loopback that is not accepted in time gets the hint', () => {
  const warning = formatNoServerWarning('node', `connect to 127.0.0.1:7000: ${TIMEOUT}`)
  assert.match(warning, /^node did not accept the connection in time\. .*--port 7000`/)
})

test('there is no hint if starting a server on this machine would not help', () => {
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
