'use strict'

// Slips in an env file must not move the locks or drop a node silently.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { Redlock } = require('../..')
const { nodesFromEnv } = require('../../dist/options/env')
const { parseOptions } = require('../../dist/options/settings')
const { PostgresLockProvider } = require('../../dist/postgres')

const nodes = 'redis://127.0.0.1:1'
const pool = { connect() {}, totalCount: 0 }

for (const [prefix, cause] of [
  ['"shop:"', 'quote'],
  ["'shop:'", 'quote'],
  ['shop:"prod":', 'quote'],
  ["shop:'prod':", 'quote'],
  ["shop'prod':", 'quote'],
  ['{“prod”}:', 'quote'],
  ['shop:\r', 'carriage return'],
  ['shop:\n', 'line break'],
  ['\ufeffshop:', 'invisible'],
  ['shop: ', 'space'],
  ['shop:prod :', 'space'],
  ['shop: prod:', 'space'],
  ['{prod }:', 'space'],
  ['shop: # production', 'comment'],
  ['undefined:', 'unset'],
  ['undefinedlocks:', 'unset'],
]) {
  test(`the prefix or namespace ${JSON.stringify(prefix)} is refused with its cause`, () => {
    const refusal = (name) => ({ code: 'ERR_INVALID_ARG_VALUE', message: new RegExp(`^${name} must [^;]*${cause}`) })
    assert.throws(() => parseOptions({ nodes, keyPrefix: prefix }), refusal('keyPrefix'))
    assert.throws(() => new PostgresLockProvider({ pool, namespace: prefix }), refusal('namespace'))
  })
}

test('a prefix or namespace that is undefined is refused, and the message says how to ask for the default', () => {
  const refusal = (message) => ({ code: 'ERR_INVALID_ARG_TYPE', message })
  const keyPrefix = undefined

  assert.throws(() => parseOptions({ nodes, keyPrefix }), refusal(/^keyPrefix must .* write \?\? '' /))
  assert.throws(() => Redlock.fromEnv({ QUORLOCK_NODES: nodes }, { keyPrefix }), refusal(/^keyPrefix must /))
  assert.throws(() => new PostgresLockProvider({ pool, namespace: undefined }), refusal(/ write \?\? 'quorlock' /))
  assert.equal(parseOptions({ nodes: 'memory', keyPrefix }).native.keyPrefix, '')
})

test('the refusal of a prefix does not print the comment or the lines that have slipped into it', () => {
  for (const keyPrefix of ['shop:\nPASSWORD=s3cret', '"shop:\r\nPASSWORD=s3cret', 'shop: # password s3cret']) {
    assert.throws(() => parseOptions({ nodes, keyPrefix }), { message: /^(?!.*s3cret).*; got .*shop:/s })
  }
})

test("what follows a client's own prefix is checked like any other", () => {
  const client = { host: '127.0.0.1', port: 1, keyPrefix: '"shop":' }
  const parse = (rest) => parseOptions({ nodes: client, keyPrefix: client.keyPrefix + rest })

  for (const rest of ['"prod":', 'prod\r:', 'prod :', ' prod:', 'undefined:']) {
    assert.throws(() => parse(rest), { code: 'ERR_INVALID_ARG_VALUE' }, rest)
  }
  assert.equal(parse('mutex:').native.keyPrefix, '"shop":mutex:')
})

test("an unusual prefix is kept if it is well-formed, a client's own, or for locks in memory", () => {
  for (const options of [
    { nodes, keyPrefix: "bob's shop:" },
    { nodes, keyPrefix: 'l’été:' },
    { nodes, keyPrefix: 'My App:' },
    { nodes: { host: '127.0.0.1', port: 1, keyPrefix: 'My' }, keyPrefix: 'My App:' },
    { nodes: { host: '127.0.0.1', port: 1, keyPrefix: 'shop ' }, keyPrefix: 'shop ' },
    { nodes: 'memory', keyPrefix: 'shop ' },
  ]) {
    assert.equal(parseOptions(options).native.keyPrefix, options.keyPrefix)
  }
})

for (const name of [
  'REDIS_NODE0_HOST',
  'REDIS_NODE16_HOST',
  'REDIS_NODE02_HOST',
  'REDIS_NODE_2_HOST',
  'REDIS_NODE2_URL',
]) {
  test(`${name} is refused by name, and not ignored`, () => {
    const env = { REDIS_NODE1_HOST: 'a', [name]: 's3cret' }
    assert.throws(() => nodesFromEnv(env), { message: new RegExp(`^${name} must (?!.*s3cret)`) })
  })
}

test('variables that drop no node are left alone', () => {
  const others = { REDIS_NODE0_HOST: '', REDIS_NODE1_URL: 'redis://a', REDIS_NODE_0_SERVICE_HOST: 'b' }
  assert.deepEqual(nodesFromEnv({ REDIS_NODE1_HOST: 'a', ...others }), [{ host: 'a', port: 6379 }])
})
