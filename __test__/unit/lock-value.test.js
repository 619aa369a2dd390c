'use strict'

const assert = require('node:assert/strict')
const { execFileSync } = require('node:child_process')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { test } = require('node:test')
const { parseLockValue } = require('../../dist/storage/lock-value')
const { createClientName } = require('../../dist/storage/client-name')

test('the longest possible lock value is 128 bytes, which is as much as a client reads from Redis to identify the holder', (t) => {
  t.mock.method(os, 'hostname', () => 'h'.repeat(200))
  const heldBy = createClientName('x'.repeat(200)).replace(/\d+$/, '4294967295') // the longest id of a process
  const [id, value] = ['f'.repeat(32), `${'f'.repeat(32)} ${heldBy} shared`]
  assert.equal(value.length, 128)
  assert.deepEqual(parseLockValue(value), { id, heldBy, shared: true })
})

test('client names stay distinct when long host names are shortened', (t) => {
  const domain = `.${'d'.repeat(50)}.internal`
  const hosts = [
    `web-0${domain}`,
    `web-1${domain}`,
    `${'p'.repeat(50)}-1`,
    `${'p'.repeat(50)}-2`,
    `a${'p'.repeat(50)}-1`,
  ]
  const names = hosts.map((host) => t.mock.method(os, 'hostname', () => host) && createClientName('orders'))
  assert.equal(new Set(names).size, hosts.length, names.join())
})

test("the client name uses 'unknown' as the host if the runtime denies access to the host name, as Deno does", (t) => {
  t.mock.method(os, 'hostname', () => {
    throw new Error('Requires sys access to "hostname"')
  })
  const heldBy = createClientName('orders')
  assert.equal(heldBy, `orders@unknown:${process.pid}`)
  assert.equal(parseLockValue(`${'f'.repeat(32)} ${heldBy}`).heldBy, heldBy)
})

test('the default client name comes from OTEL_SERVICE_NAME, or else from the main script', (t) => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'quorlock-name-'))
  t.after(() => fs.rmSync(folder, { recursive: true }))
  const script = path.join(folder, 'billing.js')
  const module = JSON.stringify(require.resolve('../../dist/storage/client-name'))
  fs.writeFileSync(script, `process.stdout.write(require(${module}).createClientName())`)

  const nameWith = (OTEL_SERVICE_NAME) =>
    execFileSync(process.execPath, [script], { env: { ...process.env, OTEL_SERVICE_NAME } }).toString()
  assert.match(nameWith(''), /^billing@/)
  assert.match(nameWith('orders'), /^orders@/)
})
