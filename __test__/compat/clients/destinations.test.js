'use strict'

// For each client, major version and way of configuring it, quorlock reaches the same server, port, user and database
// as that client, or throws before it connects. A port speaks either TLS or plain text, so the encryption is the same.

const assert = require('node:assert/strict')
const { after, before, describe, test } = require('node:test')
const { inspect } = require('node:util')
const { Redlock } = require('../../..')
const { getPeerVersion, loadPeer } = require('../../../testbed/peers')
const { makeCertificates, readPem } = require('../../helpers/pem')
const { createRedlock, uniqueKey, useLongNodeTimeout } = require('../../helpers/quorlock')
const { hasTls, RedisServer } = require('../../../testbed/redis-server')
const { GROUP, startOneShard } = require('../../../testbed/topologies')

useLongNodeTimeout({ connectTimeout: 20_000 })

const host = '127.0.0.1'
const ann = { username: 'ann', password: 's3cret' }
const aclfile = 'user default on nopass ~* &* +@all\nuser ann on >s3cret ~* &* +@all\n'
const idle = { lazyConnect: true }

/** The servers' ports, the socket `path` of the plain one, and the authority `ca` of those with TLS. */
const at = {}

async function startServers(t) {
  const files = makeCertificates()
  t.after(() => files.remove())
  const tls = { ca: files.ca, ...files.server }

  const start = async (options) => {
    const server = await RedisServer.start(options)
    t.after(() => server.stop())
    return server
  }
  const startSentinel = ({ port }, options, lines = '') =>
    start({ ...options, config: `sentinel monitor ${GROUP} ${host} ${port} 1\n${lines}`, args: ['--sentinel'] })

  const announce = ['--cluster-announce-ip', host]
  const [plain, secure, cluster, secureCluster] = await Promise.all([
    start({ aclfile }),
    start({ aclfile, tls }),
    startOneShard(t, { aclfile, args: announce }),
    startOneShard(t, { aclfile, tls, args: [...announce, '--tls-cluster', 'yes'] }),
  ])
  const sentinel = await startSentinel(plain, { password: 'watch' })
  const secureSentinel = await startSentinel(secure, { tls }, 'tls-replication yes')

  const servers = { plain, secure, cluster, secureCluster, sentinel, secureSentinel }
  for (const [name, { port }] of Object.entries(servers)) at[name] = port
  Object.assign(at, { path: plain.socket, ca: readPem(files.ca) })
}

const urlOf = (port, login = '', scheme = 'redis') => `${scheme}://${login}${host}:${port}`
const secureUrlOf = (port, login) => urlOf(port, login, 'rediss')

/** Takes a lock through `node`, and looks for it through another client, whose `send` runs a command. */
async function assertSameDestination(t, node, send) {
  const firstId = Number(await send('CLIENT', 'ID'))
  const key = uniqueKey()
  await createRedlock(t, node, { keyPrefix: '{locks}:' }).acquire(key, 60_000)
  assert.equal(await send('EXISTS', `{locks}:${key}`), 1, 'the client sees the lock')

  const connections = String(await send('CLIENT', 'LIST'))
    .trim()
    .split('\n')
    .map((line) => Object.fromEntries(line.split(' ').map((field) => field.split('='))))
    .filter(({ id, name }) => Number(id) >= firstId && !name.startsWith('sentinel-'))
  assert.ok(connections.length > 1)
  assert.equal(new Set(connections.map(({ laddr, user }) => `${user}@${laddr}`)).size, 1, inspect(connections))
}

function assertRefused(nodes, message) {
  assert.throws(
    () => new Redlock({ nodes, keyPrefix: '{locks}:' }),
    (error) => {
      assert.match(error.message, message)
      assert.match(error.code, /^ERR_INVALID_ARG_/)
      assert.doesNotMatch(inspect(error), /s3cret/)
      return true
    },
  )
}

/** Each row has a title, a function that makes the input, and the error if quorlock refuses that input. */
function compare(rows, open) {
  for (const [title, make, refusal] of rows) {
    test(`${title}: ${refusal ? 'refused' : 'the same destination'}`, async (t) => {
      const { node, connect } = open(make())
      if (refusal) return assertRefused(node, refusal)
      await assertSameDestination(t, node, await connect(t))
    })
  }
}

// -- ioredis

const sentinelOptions = () => ({ sentinels: [{ host, port: at.sentinel }], name: GROUP, sentinelPassword: 'watch' })
const secureSentinelOptions = () => ({
  sentinels: [{ host, port: at.secureSentinel }],
  name: GROUP,
  sentinelTLS: { ca: at.ca },
  tls: { ca: at.ca },
  enableTLSForSentinelMode: true,
})
const withTls = (tls) => () => ({ host, port: at.secure, tls: { ca: at.ca, ...tls } })

/** These mean the same in a client and on their own. */
const IOREDIS_OPTIONS = [
  ['host and port', () => ({ host, port: at.plain })],
  ['a login and a database', () => ({ host: 'localhost', family: 4, port: `${at.plain}`, db: '3', ...ann })],
  ['empty settings', () => ({ host, port: at.plain, path: '', username: '', password: null, tls: false })],
  ['a socket beside a host', () => ({ path: at.path, host: 'nowhere.invalid', db: 2 })],
  ['TLS', withTls({ servername: 'redis.test', keepAlive: true, pfx: undefined })],
  ['an address in tls', () => ({ host: 'nowhere.invalid', port: 1, tls: { host, port: at.secure, ca: at.ca } })],
  ['Sentinels', () => ({ ...sentinelOptions(), ...ann, db: 4, host: 'nowhere.invalid' })],
  ['Sentinels with TLS', () => ({ ...secureSentinelOptions(), ...ann })],
  ['a socket in tls', withTls({ path: '/run/redis.sock' }), /tls must be absent for a socket path/],
  ...['lookup', 'localAddress', 'crl', 'secureContext', 'pskCallback', 'socket', 'pfx', 'sigalgs'].map((name) => [
    `tls.${name}`,
    withTls({ [name]: 's3cret' }),
    new RegExp(`tls must .*${name}`),
  ]),
  ['only TLS 1.3', withTls({ minVersion: 'TLSv1.3' }), /tls\.minVersion must/],
  ['tls as a string', () => ({ host, tls: 's3cret' }), /tls must be true or an object/],
  ['a Connector', () => ({ host, Connector: class {} }), /no option Connector/],
  ['a replica', () => ({ ...sentinelOptions(), role: 'slave' }), /role must be 'master'/],
  ['a replica if there is one', () => ({ ...sentinelOptions(), role: 'slave-master' }), /role must be 'master'/],
  ['fixed Sentinels', () => ({ ...sentinelOptions(), updateSentinels: false }), /updateSentinels/],
  ['a Sentinel with a family', () => ({ sentinels: [{ host, family: 6 }], name: GROUP }), /no option family/],
  ['a Sentinel without an address', () => ({ sentinels: [{}], name: GROUP }), /sentinels\[0\]\.host must/],
  ['an address in sentinelTLS', () => ({ ...sentinelOptions(), sentinelTLS: { host } }), /sentinelTLS\.host must/],
  ['a primary in tls', () => ({ ...secureSentinelOptions(), tls: { port: 1 } }), /tls\.port must/],
]

const IOREDIS_CLIENTS = [
  ...IOREDIS_OPTIONS.map(([title, make, refusal]) => [title, () => [make()], refusal]),
  ['a port', () => [at.plain, { family: 4 }]],
  ['a port and a host', () => [at.plain, host]],
  ['a socket path', () => [at.path, {}]],
  ['a URL', () => [`${urlOf(at.plain, 'ann:s3cret@')}/5`, {}]],
  ['a URL with TLS', () => [secureUrlOf(at.secure), { tls: { ca: at.ca } }]],
  [
    'options that the client ignores',
    () => [{ host, port: at.plain, url: urlOf(1), socket: { port: 1 }, database: 2 }],
  ],
  ['tls that the client ignores', () => [{ ...sentinelOptions(), tls: { ca: at.ca } }]],
]

/** BullMQ passes `url` to ioredis as its first argument. */
const BULLMQ_CONNECTIONS = [
  ...IOREDIS_OPTIONS,
  ['a URL', () => ({ url: `${urlOf(at.plain, 'ann:s3cret@')}?db=6&family=4` })],
  ['a URL beside other settings', () => ({ url: `${urlOf(at.plain)}/1`, host: 'nowhere.invalid', db: 2, ...ann })],
  ['a password in the URL beside a user', () => ({ url: urlOf(at.plain, ':any@'), username: 'ann' })],
  ['a URL with TLS', () => ({ url: secureUrlOf(at.secure), tls: { ca: at.ca } })],
  ['a plain URL beside tls', () => ({ url: urlOf(at.secure), tls: { ca: at.ca } })],
  ['an option for clusters', () => ({ host, port: at.plain, retryDelayOnFailover: 100 })],
  ...[false, null, ''].map((tls) => [
    `a URL with TLS beside tls: ${inspect(tls)}`,
    () => ({ url: secureUrlOf(at.secure, ':s3cret@'), tls }),
    /tls must not switch TLS off/,
  ]),
  ['a URL beside Sentinels', () => ({ ...sentinelOptions(), url: secureUrlOf(1, ':s3cret@') }), /a url or sentinels/],
  ['no address', () => ({ url: undefined }), /host must be a host name/],
  ['no host', () => ({ port: at.plain }), /host must be a host name/],
  ['a misspelled option', () => ({ host, TLS: {} }), /got "TLS"\. Did you mean tls\?/],
  ['options of node-redis', () => ({ host, socket: { tls: true } }), /got "socket"/],
  ['options of a cluster', () => ({ redisOptions: ann }), /got "redisOptions"/],
  ['tls for Sentinels', () => ({ ...sentinelOptions(), tls: true }), /without enableTLSForSentinelMode/],
  [
    'our group',
    () => ({ sentinels: [{ host }], group: GROUP }),
    /either quorlock \(group\) or ioredis \(lazyConnect\)/,
  ],
  ['our cluster', () => ({ cluster: [{ host }] }), /either quorlock \(cluster\)/],
  ['our natMap', () => ({ host, natMap: {} }), /either quorlock \(natMap/],
  ['our password function', () => ({ host, password: () => 's3cret' }), /a function as password/],
  ['our tls function', () => ({ host, tls: () => true }), /a function as tls/],
  ...['valkeys://h', 'REDISS://h', 'unix:///r.sock', 'redis+sentinel://h/main', 'redis://:s3cret@h?addr=b'].map(
    (url) => [`the URL ${url}`, () => ({ url }), /url must be a URL that ioredis reads as quorlock does/],
  ),
]

const IOREDIS_CLUSTERS = [
  ['host and port', () => [[{ host, port: at.cluster }]]],
  ['a port', () => [[at.cluster]]],
  ['a URL with a database', () => [[`${urlOf(at.cluster)}/3`]]],
  ['a login in redisOptions', () => [[`${host}:${at.cluster}`], { redisOptions: ann }]],
  ['a login in the seed', () => [[{ host, port: at.cluster, ...ann }]]],
  ['TLS', () => [[secureUrlOf(at.secureCluster)], { redisOptions: { tls: { ca: at.ca }, ...ann } }]],
  ['TLS only in the scheme', () => [[secureUrlOf(at.secureCluster)]], /come with redisOptions\.tls/],
  ['TLS for one seed', () => [[{ host }, { host: 'b', tls: {} }]], /the same tls for all servers/],
  ['two passwords', () => [[{ host, password: 'a' }], { redisOptions: { password: 's3cret' } }], /the same password/],
  ['an address in tls', () => [[{ host }], { redisOptions: { tls: { host: 'b' } } }], /tls\.host must/],
  [
    'a lookup that redirects only the seed',
    () => [[{ host: 'a' }], { dnsLookup: (name, done) => done(null, name === 'a' ? host : name) }],
    /no option dnsLookup/,
  ],
  ['a lookup that throws', () => [[{ host: 'a' }], { dnsLookup: assert.fail }], /no option dnsLookup/],
  ['a socket', () => [['/run/redis.sock']], /no option path/],
  ['a seed without an address', () => [[{ url: urlOf(at.cluster) }]], /cluster\[0\]\.host must/],
]

async function connectIoredis(t, client) {
  t.after(() => client.disconnect())
  await client.connect()
  return (...command) => client.call(...command)
}

function describeIoredis(name) {
  const Redis = loadPeer(name)
  const fromClient = (client) => ({ node: client, connect: (t) => connectIoredis(t, client) })

  describe('a client', () => compare(IOREDIS_CLIENTS, (args) => fromClient(new Redis(...args, idle))))

  describe('a cluster client', () => {
    compare(IOREDIS_CLUSTERS, ([seeds, options]) => fromClient(new Redis.Cluster(seeds, { ...idle, ...options })))
  })

  test('a copy of the options of a client, with all defaults: the same destination', async (t) => {
    const client = new Redis({ host, port: at.plain, db: 1, ...idle })
    await assertSameDestination(t, { ...client.options }, await connectIoredis(t, client))
  })
}

// -- node-redis

const socketOf = (port, more) => ({ host, port, ...more })
const secureSocket = () => ({ tls: true, ca: at.ca })

const NODE_REDIS_CLIENTS = [
  ['a URL', () => ({ url: `${urlOf(at.plain, 'ann:s3cret@')}/7`, database: 1 })],
  ['a URL with a query', () => ({ url: `${urlOf(at.plain)}?db=2` })],
  ['a URL beside a socket', () => ({ url: urlOf(at.plain), socket: { connectTimeout: 20_000 }, database: 3, ...ann })],
  ['a URL with TLS', () => ({ url: secureUrlOf(at.secure), socket: { ca: at.ca } })],
  ['host and port', () => ({ socket: socketOf(at.plain), database: 2, ...ann })],
  ['a port', () => ({ socket: { port: at.plain, family: 4 } })],
  ['a socket path', () => ({ socket: { path: at.path }, database: 4 })],
  ['TLS', () => ({ socket: socketOf(at.secure, { ...secureSocket(), reconnectStrategy: false }), ...ann })],
  ['TLS that is switched off', () => ({ socket: socketOf(at.plain, { tls: false, rejectUnauthorized: false }) })],
  ['options that the client ignores', () => ({ url: urlOf(at.plain), port: 1, db: 2, tls: {} })],
  ['no options', () => undefined, /createClient\(\{ url \}\)/],
  ['no address', () => ({ url: undefined, host }), /names its server/],
  ['a user without a password', () => ({ url: urlOf(at.plain, 'default@') })],
  ['tls as an object', () => ({ socket: socketOf(at.secure, { tls: {} }) }), /socket\.tls must be true or false/],
  ['a lookup function', () => ({ socket: socketOf(at.plain, { lookup() {} }) }), /got "lookup"/],
  ['a local address', () => ({ socket: socketOf(at.secure, { tls: true, localAddress: host }) }), /got "localAddress"/],
  ['half a login in the URL', () => ({ url: urlOf(at.plain, ':s3cret@'), username: 'ann' }), /both in the url/],
  [
    'a provider beside a password',
    () => ({ url: urlOf(at.plain), ...ann, credentialsProvider: { type: 'streaming-credentials-provider' } }),
    /no option credentialsProvider/,
  ],
]

const NODE_REDIS_CLUSTERS = [
  ['a URL', () => ({ rootNodes: [{ url: urlOf(at.cluster) }] })],
  ['a URL beside a socket', () => ({ rootNodes: [{ url: urlOf(at.cluster), socket: { connectTimeout: 20_000 } }] })],
  ['host and port', () => ({ rootNodes: [{ socket: socketOf(at.cluster) }], defaults: ann })],
  ['a host in the defaults', () => ({ rootNodes: [{ socket: { port: at.cluster } }], defaults: { socket: { host } } })],
  [
    'TLS',
    () => ({ rootNodes: [{ url: secureUrlOf(at.secureCluster) }], defaults: { socket: secureSocket(), ...ann } }),
  ],
  ['TLS only for a root node', () => ({ rootNodes: [{ url: secureUrlOf(1) }] }), /same tls .* \(give it in defaults\)/],
  ['a login only for a root node', () => ({ rootNodes: [{ url: urlOf(1, ':s3cret@') }] }), /the same password/],
  ['two addresses', () => ({ rootNodes: [{ url: urlOf(1), socket: { port: 2 } }] }), /the same port in its url/],
  ['a URL in the defaults', () => ({ rootNodes: [{}], defaults: { url: urlOf(1) } }), /no option defaults\.url/],
  ['a root node without an address', () => ({ rootNodes: [{ host, port: 1 }] }), /cluster\[0\]\.host must/],
]

function withNodeRedis(client, send) {
  const connect = async (t) => {
    await client.connect()
    t.after(() => client.disconnect())
    return (...command) => send(command)
  }
  return { node: client, connect }
}

function describeNodeRedis(name) {
  const { createClient, createCluster } = loadPeer(name)

  describe('a client', () => {
    compare(NODE_REDIS_CLIENTS, (options) => {
      const client = createClient(options)
      return withNodeRedis(client, (command) => client.sendCommand(command))
    })
  })

  describe('a cluster client', () => {
    compare(NODE_REDIS_CLUSTERS, (options) => {
      const cluster = createCluster(options)
      return withNodeRedis(cluster, (command) => cluster.sendCommand('{locks}', false, command))
    })
  })
}

describe('quorlock connects like', { skip: !process.env.CI && !hasTls() && 'the server was built without TLS' }, () => {
  const cleanups = []
  before(() => startServers({ after: (cleanup) => cleanups.push(cleanup) }))
  after(() => Promise.all(cleanups.map((cleanup) => cleanup())))

  for (const name of ['ioredis-4', 'ioredis', 'ioredis-6']) describe(getPeerVersion(name), () => describeIoredis(name))
  for (const name of ['redis-4', 'redis', 'redis-6']) describe(getPeerVersion(name), () => describeNodeRedis(name))

  describe("BullMQ's connection", () => {
    const Redis = loadPeer('ioredis')
    compare(BULLMQ_CONNECTIONS, (connection) => {
      const { url, ...options } = { ...idle, ...connection }
      return {
        node: { ...idle, ...connection },
        connect: (t) => connectIoredis(t, new Redis(url, options)),
      }
    })
  })
})
