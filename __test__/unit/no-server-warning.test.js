'use strict'

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { formatNoServerWarning } = require('../../dist/engine-client/node-reports')

const REFUSED = {
  code: 'CONNECT',
  message: 'in any language',
  symptom: 'refused',
  loopbackPort: 7000,
}
const NOT_ACCEPTED = { ...REFUSED, code: 'TIMEOUT', symptom: 'notAccepted' }

test('a refused connection to localhost produces the hint to start Redis, whatever the system or its language', () => {
  assert.match(formatNoServerWarning('node', REFUSED), /^node refused the connection\. .*--port 7000`/)
})

test('a connection to localhost that times out produces the hint to start Redis', () => {
  const warning = formatNoServerWarning('node', NOT_ACCEPTED)
  assert.match(warning, /^node did not accept the connection in time\. .*--port 7000`/)
})

test('the hint to start a local Redis is not given for failures that a local server would not fix', () => {
  for (const failure of [
    { ...REFUSED, loopbackPort: undefined },
    { ...NOT_ACCEPTED, loopbackPort: undefined },
    { ...NOT_ACCEPTED, symptom: 'silent' },
    { ...REFUSED, symptom: undefined },
  ]) {
    assert.equal(formatNoServerWarning('node', failure), undefined, JSON.stringify(failure))
  }
})
