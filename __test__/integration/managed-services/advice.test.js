'use strict'

// Settings with which no lock can be acquired. The client's error and doctor give the same advice, and each test follows it.
// Cases from other projects: mike-marcacci/node-redlock#294, twitter/twemproxy#133

const { once } = require('node:events')
const net = require('node:net')
const { after, before, describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { runForJson, quorlock } = require('../cli/command')
const { startServer } = require('../../faults/fault')
const { makeCertificates, readPem } = require('../../helpers/pem')
const { createRedlock } = require('../../helpers/quorlock')
const { RespClient, parse } = require('../../../testbed/resp')
const { GROUP, startOneShard, startSentinels, startSharded } = require('../../helpers/topologies')
const { sleep, waitFor } = require('../../../testbed/wait')
const { startEndpoint } = require('./endpoint')
const { SILENT_SERVER, assertBothAdvise, assertBothGrant } = require('./diagnosis')

const TAGGED = '{locks}:'

async function startEndpointFor(t, server, rules) {
  const endpoint = await startEndpoint(server.port, rules)
  t.after(() => endpoint.stop())
  return endpoint.port
}

function encodeReply(value) {
  if (value === null) return '$-1\r\n'
  if (value instanceof Error) return `-${value.message}\r\n`
  if (typeof value === 'number') return `:${value}\r\n`
  if (Array.isArray(value)) return `*${value.length}\r\n${value.map(encodeReply).join('')}`
  return value === 'OK' ? '+OK\r\n' : `$${Buffer.byteLength(value)}\r\n${value}\r\n`
}

/**
 * Answers as Envoy 1.37 does: it calls itself standalone in `HELLO` but a cluster in `INFO`, has the whole timestamp in
 * the second field of `TIME`, and sends each command with keys to the server of its first key. Resolves with its URL.
 */
async function startShardingProxy(t, servers, { respectsTags }) {
  const upstreams = await Promise.all(servers.map(({ port }) => RespClient.connect({ port })))
  const askFirst = (words) => upstreams[0].command(...words).catch((error) => error)
  const hello = ['server', 'envoy-redis-proxy', 'version', '6.0.0', 'proto', 2, 'mode', 'standalone', 'role', 'master']
  const keyless = {
    HELLO: ([, version]) => (version === '3' ? new Error('NOPROTO unsupported protocol version') : hello),
    INFO: async (words) => (await askFirst(words)).replace(/_mode:standalone/, '_mode:cluster'),
    TIME: () => [
      String(Math.floor(Date.now() / 1000)),
      String(Math.floor((performance.timeOrigin + performance.now()) * 1000)),
    ],
    CLUSTER: askFirst,
    SCRIPT: async (words) => (await Promise.all(upstreams.map((upstream) => upstream.command(...words))))[0],
  }

  const answer = (words) => {
    if (Object.hasOwn(keyless, words[0])) return keyless[words[0]](words)

    const key = words[0].startsWith('EVAL') ? words[3] : words[1]
    const isUnsupported = /^(CLIENT|SLOWLOG|SCAN)$/.test(words[0]) || key === undefined
    if (isUnsupported) return new Error(`ERR unsupported command '${words[0]}'`)
    const hashed = (respectsTags && /\{.+?\}/.exec(key)?.[0]) || key
    const sum = Buffer.from(hashed).reduce((total, byte) => total + byte, 0)
    return upstreams[sum % upstreams.length].command(...words).catch((error) => error)
  }

  const proxy = net.createServer(async (socket) => {
    t.after(() => socket.destroy())
    let text = ''
    try {
      for await (const chunk of socket) {
        text += chunk.toString('latin1')
        for (let command = parse(text, 0); command; command = text && parse(text, 0)) {
          text = text.slice(command.next)
          socket.write(encodeReply(await answer(command.value)))
        }
      }
    } catch {
      // The client has gone.
    }
  })
  t.after(() => [proxy, ...upstreams].map((one) => one.close()))
  await once(proxy.listen(0, '127.0.0.1'), 'listening')
  return `redis://127.0.0.1:${proxy.address().port}`
}

describe('advice that leads to a lock', { concurrency: 3 }, () => {
  let files
  // Making certificates blocks the event loop, so it must not happen while a test runs a proxy.
  before(() => {
    files = makeCertificates()
  })
  after(() => files?.remove())

  test('the client and doctor advise listing only one server when three servers of one Redis Cluster are listed as nodes', async (t) => {
    const { servers } = await startSharded(t)
    const urls = [0, 1, 5].map((i) => servers[i].url)
    await assertBothAdvise(t, urls, '', /hash tag.*'\{locks\}:'/)
    await assertBothAdvise(t, urls, TAGGED, /same Redis Cluster .* list only one /)
    await assertBothGrant(t, urls.slice(0, 1), TAGGED)
    await assertBothGrant(t, [`${urls[0]}?addr=127.0.0.1:${servers[1].port}`], TAGGED)
  })

  test('the client and doctor advise bypassing a proxy that disconnects on unknown commands, as twemproxy does', async (t) => {
    const server = await startServer(t)
    const port = await startEndpointFor(t, server, { fatal: ['SCRIPT', 'HELLO', 'CLIENT', 'INFO', 'TIME', 'CLUSTER'] })
    for (const keyPrefix of ['', TAGGED]) {
      await assertBothAdvise(
        t,
        [`redis://127.0.0.1:${port}`],
        keyPrefix,
        /closes the connection on SCRIPT.* name a server behind it/,
      )
    }
    await assertBothGrant(t, [server.url])
  })

  test('doctor reports that locks are granted behind a proxy that disconnects only on CLIENT LIST, which locks do not need', async (t) => {
    const port = await startEndpointFor(t, await startServer(t), { fatal: ['CLIENT LIST'] })
    await assertBothGrant(t, [`redis://127.0.0.1:${port}`])
  })

  test('the client and doctor advise a hash tag behind a proxy that shards keys over two servers, as Envoy does', async (t) => {
    const servers = [await startServer(t), await startServer(t)]
    const [plain, tagging] = await Promise.all(
      [false, true].map((respectsTags) => startShardingProxy(t, servers, { respectsTags })),
    )
    await assertBothAdvise(t, [plain], '', /spreads the keys over several servers.* give keyPrefix a hash tag/)
    await assertBothAdvise(t, [plain], TAGGED, /have the proxy respect hash tags/)
    await assertBothGrant(t, [tagging], TAGGED)
  })

  test('behind Envoy, one ordinary server needs no hash tag, and doctor finds no cluster and no wrong clock', async (t) => {
    const url = await startShardingProxy(t, [await startServer(t)], { respectsTags: true })
    assert.doesNotMatch(await assertBothGrant(t, [url]), /Cluster|clock/)
  })

  test('the client locks through Envoy, and does not connect to the cluster that Envoy lists behind it', async (t) => {
    const server = await startOneShard(t)
    const url = await startShardingProxy(t, [server], { respectsTags: true })
    const redlock = createRedlock(t, url, { keyPrefix: TAGGED })

    const clients = await redlock.withLock('order', 20_000, () => server.command('CLIENT', 'LIST'), { wait: 60_000 })
    assert.doesNotMatch(clients, /name=quorlock/)
  })

  test('doctor exits with 2 when an ACL forbids DEL, which only releases need', async (t) => {
    const server = await startServer(t)
    await server.command('ACL', 'SETUSER', 'default', '-del')
    const { code, stdout } = await quorlock([server.url], 'doctor')
    assert.equal(code, 2, stdout)
    assert.match(stdout, /refuses locks: NOPERM /)
    await server.command('ACL', 'SETUSER', 'default', '+del')
    await assertBothGrant(t, [server.url])
  })

  test('doctor suggests --prefix, instead of reporting success, when its Redis user may only access keys under a prefix', async (t) => {
    const server = await startServer(t)
    await server.command('ACL', 'SETUSER', 'app', 'on', '>secret', '~app:*', 'resetchannels', '&app:*', '+@all')
    const url = server.url.replace('//', '//app:secret@')
    assert.match(
      (await quorlock([url], 'doctor')).stdout,
      /^The nodes can vote, but this user could not acquire a test lock.* --prefix /,
    )
    assert.match((await quorlock([url], 'unlock', 'order', '--yes')).stdout, /nothing was changed\.\n.* NOPERM /)
    assert.doesNotMatch(await assertBothGrant(t, [url], 'app:'), /Warnings/)
  })

  test('the client and doctor report a frozen server as not answering, rather than as down', async (t) => {
    const server = await startServer(t)
    server.pause()
    assert.match(await assertBothAdvise(t, [server.url], '', /accepted, but no answer/, SILENT_SERVER), / SILENT /)
    server.resume()
    await assertBothGrant(t, [server.url])
  })

  test('the client and doctor both report that two new servers may not grant locks yet if they started seconds apart and the third is down', async (t) => {
    const first = await startServer(t)
    await sleep(4200) // so that the servers do not look as if they had started together
    const urls = [first.url, (await startServer(t)).url, 'redis://127.0.0.1:1']
    const redlock = createRedlock(t, urls, { restartGuard: 'observed' })
    await waitFor(() => redlock.stats().nodes.every(({ state }) => state !== 'connecting'))

    const { code, nodes } = await runForJson(urls, 'doctor')
    await assert.rejects(redlock.acquire('any', 5000, { wait: 0 }), /QUARANTINED/)
    assert.equal(code, 2)
    assert.ok(nodes[0].votesIn > 0 && nodes[1].votesIn > 0)
  })

  test('the client and doctor advise redis+sentinel:// when the URL asks for TLS but the Sentinels do not use it', async (t) => {
    const { sentinels } = await startSentinels(t)
    const address = `sentinel://localhost:${sentinels[0].port}/${GROUP}`
    await assertBothAdvise(t, [`rediss+${address}`], '', /does not use TLS: write redis\+sentinel:\/\//, SILENT_SERVER)
    await assertBothGrant(t, [`redis+${address}`])
  })

  test('doctor says that an unreachable address comes from the Redis Cluster, and locks work with nat_map', async (t) => {
    const { servers } = await startSharded(t)
    await Promise.all(servers.map((server) => server.command('CONFIG', 'SET', 'cluster-announce-ip', '127.0.0.9')))
    const screen = async () =>
      (await quorlock([servers[0].url], 'doctor', '--prefix', TAGGED)).stdout.replaceAll(/\s+/g, ' ')
    await waitFor(async () => /127\.0\.0\.9.* The cluster names this address/.test(await screen()), {
      deadline: 60_000,
    })

    const map = servers.map(({ port }) => `nat_map=127.0.0.9:${port}=127.0.0.1:${port}`)
    await assertBothGrant(t, [`${servers[0].url}?${map.join('&')}`], TAGGED)
  })

  test('the client and doctor advise the right URL when the Sentinels use TLS but their servers do not', async (t) => {
    const { sentinels } = await startSentinels(t)
    const tls = { cert: readPem(files.server.cert), key: readPem(files.server.key) }
    const port = await startEndpointFor(t, sentinels[0], { tls })
    const urlOf = (scheme, query = '') => [`${scheme}+sentinel://localhost:${port}/${GROUP}${query}`]

    await assertBothAdvise(t, urlOf('redis'), '', /uses TLS: write rediss\+sentinel:\/\//, SILENT_SERVER)
    await assertBothAdvise(t, urlOf('rediss'), '', /\?ssl_ca_certs=FILE/)
    const trusted = `?ssl_ca_certs=${files.ca}`
    await assertBothAdvise(t, urlOf('rediss', trusted), '', /write redis\+sentinel:\/\/ with \?sentinel_ssl=true/)
    await assertBothGrant(t, urlOf('redis', `${trusted}&sentinel_ssl=true`))
  })
})
