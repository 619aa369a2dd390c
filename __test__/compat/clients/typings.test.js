'use strict'

// We refuse the options that we do not know, so our lists must keep up with the typings of Node.js and the clients. Each
// option in those typings is either accepted, or listed here because ignoring it would change the destination or the
// security.

const assert = require('node:assert/strict')
const path = require('node:path')
const { test } = require('node:test')
const ts = require('typescript')
const { parseNodes } = require('../../../dist/options/nodes')

const ROOT = path.join(__dirname, '../../..')

const REFUSED = new Set([
  ...['blockList', 'fd', 'handle', 'localAddress', 'localPort', 'lookup', 'socket'],
  ...['allowPartialTrustChain', 'clientCertEngine', 'crl', 'ecdhCurve', 'privateKeyEngine', 'privateKeyIdentifier'],
  ...['pskCallback', 'secureContext', 'secureOptions', 'sigalgs'],
])

const SOURCE = `
  import type * as net from 'node:net'
  import type * as tls from 'node:tls'
  import type { RedisOptions } from 'ioredis'
  import type { RedisClientOptions } from 'redis'

  type KeysOf<T> = T extends object ? keyof T : never
  export type Tls = KeysOf<tls.ConnectionOptions | tls.TlsOptions | net.TcpNetConnectOpts>
  export type Socket = KeysOf<RedisClientOptions['socket']>
  export type Ioredis = KeysOf<RedisOptions>`

/** Returns the members of each union in SOURCE, which is compiled as if it were a file beside the installed clients. */
function readNames() {
  const file = path.join(ROOT, 'testbed/packages/names.ts')
  const options = { module: 'nodenext', strict: true, types: ['node'], typeRoots: [`${ROOT}/node_modules/@types`] }
  const converted = ts.convertCompilerOptionsFromJson(options, ROOT).options
  const host = ts.createCompilerHost(converted)
  host.readFile = (name) => (name === file ? SOURCE : ts.sys.readFile(name))

  const program = ts.createProgram([file], converted, host)
  const checker = program.getTypeChecker()
  const exported = checker.getExportsOfModule(checker.getSymbolAtLocation(program.getSourceFile(file)))
  const listMembers = (symbol) => checker.getDeclaredTypeOfSymbol(symbol).types.map(({ value }) => value)
  return Object.fromEntries(exported.map((symbol) => [symbol.name, listMembers(symbol)]))
}

const names = readNames()
const address = { host: 'redis-1', port: 6379 }
const asNodeRedis = (socket) => ({ connect() {}, isOpen: false, options: { socket } })

/** An option may also be refused for its value, which is no concern here. */
function isUnknown(node) {
  try {
    parseNodes(node)
    return false
  } catch (error) {
    return /only have known names/.test(error.message)
  }
}

for (const [place, list, createNode] of [
  ['the `tls` of ioredis', names.Tls, (tls) => ({ connect() {}, defineCommand() {}, options: { ...address, tls } })],
  ['the `socket` of node-redis', names.Socket, (option) => asNodeRedis({ ...address, tls: true, ...option })],
  ["BullMQ's `connection`", names.Ioredis, (option) => ({ ...address, lazyConnect: true, ...option })],
]) {
  test(`each option in the typings of ${place} is known, unless it changes the destination or the security`, () => {
    const unknown = list.filter((name) => isUnknown(createNode({ [name]: true })))
    assert.ok(list.length > 20)
    assert.deepEqual(
      unknown,
      list.filter((name) => REFUSED.has(name)),
    )
  })
}

test("a client's TLS options are read as Node.js reads them", () => {
  const read = (options) => parseNodes(asNodeRedis({ ...address, tls: true, ...options })).nodeConfigs[0].tls

  assert.deepEqual(read({ ca: '', cert: null, servername: null, checkServerIdentity: null }), read({}))
  for (const value of [0, null, 'false']) assert.equal(read({ rejectUnauthorized: value }).rejectUnauthorized, true)
  assert.equal(read({ rejectUnauthorized: false }).rejectUnauthorized, false)
})
