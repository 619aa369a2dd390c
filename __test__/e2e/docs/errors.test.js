'use strict'

// For each real failure, the vote says what has happened, and its code leads to a row of docs/reference/errors.md.

const assert = require('node:assert/strict')
const { readFileSync } = require('node:fs')
const net = require('node:net')
const path = require('node:path')
const { describe, test } = require('node:test')
const { freePort } = require('../../../testbed/ports')
const { createRedlock, uniqueKey } = require('../../helpers/quorlock')
const { SIDE_BY_SIDE } = require('../../helpers/suite')
const { DEFAULT_TIMEOUTS } = require('../../helpers/timeouts')
const { RedisServer } = require('../../../testbed/redis-server')
const { waitFor } = require('../../../testbed/wait')

const page = readFileSync(path.join(__dirname, '../../../docs/reference/errors.md'), 'utf8')
const lineOf = (code) => page.split('\n').find((line) => line.startsWith(`| \`${code}\` | `))

async function start(t, options) {
  const server = await RedisServer.start(options)
  t.after(() => server.stop())
  return server
}

const withoutCommand = (name) => async (t) => (await start(t, { args: ['--rename-command', name, ''] })).url

/** Starts a server that passes each connection to `work`, and resolves with its URL. */
const listener = (scheme, work) => async (t) => {
  const sockets = []
  const server = net.createServer((socket) => work(sockets[sockets.push(socket) - 1].on('error', () => {})))
  t.after(() => [server, ...sockets].map((one) => (one.destroy ?? one.close).call(one)))
  await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve))
  return `${scheme}://127.0.0.1:${server.address().port}`
}
const closes = (socket) => socket.once('data', () => socket.end())
const says = (text) => (socket) => socket.once('data', () => socket.end(text))

const ALL = 'user default on nopass ~* &* +@all'

/** Each row has a situation, a function that returns the node, and the vote's expected message. */
const situations = [
  ['nothing listens on the port', async () => `redis://127.0.0.1:${await freePort()}`, /refused \(os error \d+\)$/],
  ['a proxy has no server behind it', listener('redis', closes), /^the connection was closed in the handshake$/],
  ['a TLS handshake gets no answer', listener('rediss', () => {}), /no answer within 2000 ms \(connectTimeout\)$/],
  ['the server has no TLS', async (t) => (await start(t)).url.replace('redis', 'rediss'), /write redis:\/\/$/],
  ['a password is missing', async (t) => (await start(t, { password: 'a' })).url, /without a password$/],
  ['the EVAL command is disabled', withoutCommand('EVAL'), /unknown command ['`]EVAL['`]$/],
  ['the SET command is disabled', withoutCommand('SET'), /unknown command ['`]SET['`]$/],
  [
    'the request quota of a provider is used up',
    listener('redis', says('-ERR max daily request limit exceeded\r\n')),
    /exceeded$/,
  ],
  ['the server is out of memory', async (t) => (await start(t, { args: ['--maxmemory', 1] })).url, /^OOM /],
  [
    'a permission is missing',
    async (t) => (await start(t, { aclfile: `${ALL}\nuser a on >b ~* &* +@all -set` })).url.replace('//', '//a:b@'),
    /^NOPERM /,
  ],
  ['the server is a replica', async (t) => (await start(t, { replicaOf: 1 })).url, /is a replica of /],
  ['the database does not exist', async (t) => `${(await start(t)).url}/99`, /, for db 99$/],
  [
    'the server has too few replicas to accept writes',
    async (t) => (await start(t, { args: ['--min-replicas-to-write', 1] })).url,
    /Not enough good replicas to write\.$/,
  ],
]

/** Whether the round ended before the node had answered, which happens on a busy machine. */
const isTooEarly = ({ code, message }) =>
  message === 'still connecting' || (code === 'TIMEOUT' && !message.includes('connectTimeout'))

describe('the table of vote codes in docs/reference/errors.md', SIDE_BY_SIDE, () => {
  for (const [what, nodeOf, message] of situations) {
    test(`the error reference explains the error that occurs when ${what}`, async (t) => {
      const node = await nodeOf(t)
      // The TLS handshakes here get no answer, so they end only with `connectTimeout`.
      const redlock = createRedlock(t, node, node.startsWith('rediss:') ? DEFAULT_TIMEOUTS : {})
      const isKnown = ({ votes }) => votes && !isTooEarly(votes[0]) && votes
      const ask = () => redlock.acquire(uniqueKey(), 5000, { wait: 0 }).catch((error) => error)
      const [vote] = await waitFor(async () => isKnown(await ask()), { deadline: 60_000 })
      assert.match(vote.message, message)
      assert.ok(lineOf(vote.code), vote.code)
    })
  }
})
