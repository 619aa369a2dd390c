'use strict'

// For each client, major version and way of configuring it, quorlock reaches the same server, port, user and database
// as that client, or throws before it connects. A port speaks either TLS or plain text, so the encryption is the same.

const assert = require('node:assert/strict')
const { after, before, describe, test } = require('node:test')
const { inspect } = require('node:util')
const { Redlock } = require('../../..')
const { getPeerVersion, loadPeer } = require('../../../testbed/peers')
const { makeCertificates, readPem } = require('../../helpers/pem')
const { createRedlock, uniqueKey } = require('../../helpers/quorlock')
const { hasTls, RedisServer } = require('../../../testbed/redis-server')
const { GROUP, startOneShard } = require('../../helpers/topologies')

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

/** Each row has the name of a configuration, a function that makes the input, and the error if quorlock refuses that input. */
function testConfigurations(subject, rows, open) {
  for (const [configuration, make, refusal] of rows) {
    const behaviour = refusal ? 'rejects' : 'connects to the same server and database as'
    test(`quorlock ${behaviour} ${subject} that is configured with ${configuration}`, async (t) => {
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
  ['a host and a port', () => ({ host, port: at.plain })],
  ['credentials and a database number', () => ({ host: 'localhost', family: 4, port: `${at.plain}`, db: '3', ...ann })],
  [
    'empty values for path, username, password and tls',
    () => ({ host, port: at.plain, path: '', username: '', password: null, tls: false }),
  ],
  ['TLS', withTls({ servername: 'redis.test', keepAlive: true, pfx: undefined })],
  ['Sentinels', () => ({ ...sentinelOptions(), ...ann, db: 4 })],
  ['Sentinels with TLS', () => ({ ...secureSentinelOptions(), ...ann })],
  ['a Unix socket path inside the tls option', withTls({ path: '/run/redis.sock' }), /tls must .*path/],
  ...['lookup', 'localAddress', 'crl', 'secureContext', 'pskCallback', 'socket', 'pfx', 'sigalgs'].map((name) => [
    `the unsupported option tls.${name}`,
    withTls({ [name]: 's3cret' }),
    new RegExp(`tls must .*${name}`),
  ]),
  ['a misspelled version of TLS', withTls({ minVersion: 'TLS1.3' }), /tls\.minVersion must be 'TLSv1.3'/],
  ['a string as the tls option', () => ({ host, tls: 's3cret' }), /tls must be true/],
  ['a custom Connector class', () => ({ host, Connector: class {} }), /no option Connector/],
  ['the Sentinel role slave', () => ({ ...sentinelOptions(), role: 'slave' }), /role must be 'master'/],
  ['the Sentinel role slave-master', () => ({ ...sentinelOptions(), role: 'slave-master' }), /role must be 'master'/],
  ['updateSentinels: false', () => ({ ...sentinelOptions(), updateSentinels: false }), /updateSentinels/],
  ['an IP family for one Sentinel', () => ({ sentinels: [{ host, family: 6 }], name: GROUP }), /family/],
  ['a Sentinel without an address', () => ({ sentinels: [{}], name: GROUP }), /sentinels\[0\]\.host must/],
  [
    'a host inside the sentinelTLS option',
    () => ({ ...sentinelOptions(), sentinelTLS: { host } }),
    /sentinelTLS\.host must/,
  ],
  [
    'Sentinels and a port inside the tls option',
    () => ({ ...secureSentinelOptions(), tls: { port: 1 } }),
    /tls\.port must/,
  ],
]

/** A client knows which of two addresses counts. In a plain object, they are refused with this error. */
const TWO_ADDRESSES = [
  [
    'both a Unix socket and a host',
    () => ({ path: at.path, host: 'nowhere.invalid', db: 2 }),
    /either a path or a host/,
  ],
  [
    'both Sentinels and a host',
    () => ({ ...sentinelOptions(), host: 'nowhere.invalid' }),
    /either sentinels, a cluster/,
  ],
  [
    'a host and a port inside the tls option',
    () => ({ host: 'nowhere.invalid', port: 1, tls: { host, port: at.secure, ca: at.ca } }),
    /tls\.host must be left out/,
  ],
]

const IOREDIS_CLIENTS = [
  ...TWO_ADDRESSES.map(([configuration, make]) => [configuration, () => [make()]]),
  ...IOREDIS_OPTIONS.map(([configuration, make, refusal]) => [configuration, () => [make()], refusal]),
  ['only a port', () => [at.plain, { family: 4 }]],
  ['a port and a host', () => [at.plain, host]],
  ['a Unix socket path', () => [at.path, {}]],
  ['a URL', () => [`${urlOf(at.plain, 'ann:s3cret@')}/5`, {}]],
  ['a URL with TLS', () => [secureUrlOf(at.secure), { tls: { ca: at.ca } }]],
  [
    'extra options that the client itself ignores',
    () => [{ host, port: at.plain, url: urlOf(1), socket: { port: 1 }, database: 2 }],
  ],
  ['Sentinels and a tls option that the client itself ignores', () => [{ ...sentinelOptions(), tls: { ca: at.ca } }]],
]

/** BullMQ passes `url` to ioredis as its first argument. */
const BULLMQ_CONNECTIONS = [
  ...IOREDIS_OPTIONS,
  ...TWO_ADDRESSES,
  ['a URL', () => ({ url: `${urlOf(at.plain, 'ann:s3cret@')}?db=6&family=4` })],
  [
    'both a URL and separate connection options',
    () => ({ url: `${urlOf(at.plain)}/1`, host: 'nowhere.invalid', db: 2, ...ann }),
    /either a url or a host/,
  ],
  ['a URL and a separate login', () => ({ url: urlOf(at.plain), ...ann })],
  ['a URL with TLS', () => ({ url: secureUrlOf(at.secure), tls: { ca: at.ca } })],
  ['both a redis:// URL and a tls option', () => ({ url: urlOf(at.secure), tls: { ca: at.ca } })],
  ['an extra option that applies only to clusters', () => ({ host, port: at.plain, retryDelayOnFailover: 100 })],
  ...[false, ''].map((tls) => [
    `both a rediss:// URL and tls: ${inspect(tls)}`,
    () => ({ url: secureUrlOf(at.secure, ':s3cret@'), tls }),
    /tls must /,
  ]),
  [
    'both a URL and Sentinels',
    () => ({ ...sentinelOptions(), url: secureUrlOf(1, ':s3cret@') }),
    /either a url or a sentinels/,
  ],
  ['no address', () => ({ url: undefined }), /host must be a host name/],
  ['a port but no host', () => ({ port: at.plain }), /host must be a host name/],
  ['a misspelled option', () => ({ host, TLS: {} }), /got "TLS"\. Did you mean tls\?/],
  ['the socket option of node-redis', () => ({ host, socket: { tls: true } }), /got "socket"/],
  ['the redisOptions of a cluster client', () => ({ redisOptions: ann }), /got "redisOptions"/],
]

const IOREDIS_CLUSTERS = [
  ['a host and a port', () => [[{ host, port: at.cluster }]]],
  ['only a port', () => [[at.cluster]]],
  ['a URL with a database', () => [[`${urlOf(at.cluster)}/3`]]],
  ['credentials in redisOptions', () => [[`${host}:${at.cluster}`], { redisOptions: ann }]],
  ['credentials in its startup node', () => [[{ host, port: at.cluster, ...ann }]]],
  ['TLS', () => [[secureUrlOf(at.secureCluster)], { redisOptions: { tls: { ca: at.ca }, ...ann } }]],
  ['a rediss:// URL but no tls option', () => [[secureUrlOf(at.secureCluster)]], /come with redisOptions\.tls/],
  ['TLS for only one of its startup nodes', () => [[{ host }, { host: 'b', tls: {} }]], /the same tls for all servers/],
  [
    'two different passwords',
    () => [[{ host, password: 'a' }], { redisOptions: { password: 's3cret' } }],
    /the same password/,
  ],
  [
    'a host and a port inside the tls option',
    () => [[{ host }], { redisOptions: { tls: { host: 'b' } } }],
    /tls\.host must/,
  ],
  [
    'a dnsLookup function that redirects only the startup node',
    () => [[{ host: 'a' }], { dnsLookup: (name, done) => done(null, name === 'a' ? host : name) }],
    /no option dnsLookup/,
  ],
  ['a dnsLookup function that throws', () => [[{ host: 'a' }], { dnsLookup: assert.fail }], /no option dnsLookup/],
  ['a Unix socket path', () => [['/run/redis.sock']], /no option path/],
  ['a startup node without a host', () => [[{ url: urlOf(at.cluster) }]], /cluster\[0\]\.host must/],
]

async function connectIoredis(t, client) {
  t.after(() => client.disconnect())
  await client.connect()
  return (...command) => client.call(...command)
}

function describeIoredis(name) {
  const Redis = loadPeer(name)
  const fromClient = (client) => ({ node: client, connect: (t) => connectIoredis(t, client) })

  describe('a client', () =>
    testConfigurations('an ioredis client', IOREDIS_CLIENTS, (args) => fromClient(new Redis(...args, idle))))

  describe('a cluster client', () => {
    testConfigurations('an ioredis Cluster client', IOREDIS_CLUSTERS, ([seeds, options]) =>
      fromClient(new Redis.Cluster(seeds, { ...idle, ...options })),
    )
  })

  test("quorlock connects to the same server and database as an ioredis client when given a copy of that client's options", async (t) => {
    const client = new Redis({ host, port: at.plain, db: 1, ...idle })
    await assertSameDestination(t, { ...client.options }, await connectIoredis(t, client))
  })
}

// -- node-redis

const socketOf = (port, more) => ({ host, port, ...more })
const secureSocket = () => ({ tls: true, ca: at.ca })

const NODE_REDIS_CLIENTS = [
  ['a URL', () => ({ url: `${urlOf(at.plain, 'ann:s3cret@')}/7`, database: 1 })],
  ['a URL that has a query string', () => ({ url: `${urlOf(at.plain)}?db=2` })],
  [
    'both a URL and socket options',
    () => ({ url: urlOf(at.plain), socket: { connectTimeout: 20_000 }, database: 3, ...ann }),
  ],
  ['a URL with TLS', () => ({ url: secureUrlOf(at.secure), socket: { ca: at.ca } })],
  ['a host and a port', () => ({ socket: socketOf(at.plain), database: 2, ...ann })],
  ['only a port', () => ({ socket: { port: at.plain, family: 4 } })],
  ['a Unix socket path', () => ({ socket: { path: at.path }, database: 4 })],
  ['TLS', () => ({ socket: socketOf(at.secure, { ...secureSocket(), reconnectStrategy: false }), ...ann })],
  ['TLS that is switched off', () => ({ socket: socketOf(at.plain, { tls: false, rejectUnauthorized: false }) })],
  ['extra options that the client itself ignores', () => ({ url: urlOf(at.plain), port: 1, db: 2, tls: {} })],
  ['no options', () => undefined, /createClient\(\{ url \}\)/],
  ['no address', () => ({ url: undefined, host }), /names its server/],
  ['a username but no password', () => ({ url: urlOf(at.plain, 'default@') })],
  [
    'an object as socket.tls',
    () => ({ socket: socketOf(at.secure, { tls: {} }) }),
    /socket\.tls must be true or false/,
  ],
  ['a custom DNS lookup function', () => ({ socket: socketOf(at.plain, { lookup() {} }) }), /got "lookup"/],
  [
    'the localAddress socket option',
    () => ({ socket: socketOf(at.secure, { tls: true, localAddress: host }) }),
    /got "localAddress"/,
  ],
  [
    'a password in the URL and a separate username',
    () => ({ url: urlOf(at.plain, ':s3cret@'), username: 'ann' }),
    /both in the url/,
  ],
  [
    'both a credentialsProvider and a password',
    () => ({ url: urlOf(at.plain), ...ann, credentialsProvider: { type: 'streaming-credentials-provider' } }),
    /no option credentialsProvider/,
  ],
]

function describeNodeRedis(name) {
  const { createClient, createCluster } = loadPeer(name)

  testConfigurations('a node-redis client', NODE_REDIS_CLIENTS, (options) => {
    const client = createClient(options)
    const connect = async (t) => {
      await client.connect()
      t.after(() => client.disconnect())
      return (...command) => client.sendCommand(command)
    }
    return { node: client, connect }
  })

  test('quorlock rejects a node-redis cluster client, and shows how to name the servers instead', () => {
    const cluster = createCluster({ rootNodes: [{ url: urlOf(at.cluster) }], defaults: ann })
    assertRefused(cluster, /createCluster\(\).*write \{ cluster: \[\{ host: /)
  })
}

describe('how quorlock reads the settings of Redis clients', {
  skip: !process.env.CI && !hasTls() && 'the server was built without TLS',
}, () => {
  const cleanups = []
  before(() => startServers({ after: (cleanup) => cleanups.push(cleanup) }))
  after(() => Promise.all(cleanups.map((cleanup) => cleanup())))

  for (const name of ['ioredis-4', 'ioredis', 'ioredis-6']) describe(getPeerVersion(name), () => describeIoredis(name))
  for (const name of ['redis-4', 'redis', 'redis-6']) describe(getPeerVersion(name), () => describeNodeRedis(name))

  describe("BullMQ's connection", () => {
    const Redis = loadPeer('ioredis')
    testConfigurations('a BullMQ connection', BULLMQ_CONNECTIONS, (connection) => {
      const { url, ...options } = { ...idle, ...connection }
      return {
        node: { ...idle, ...connection },
        connect: (t) => connectIoredis(t, new Redis(url, options)),
      }
    })
  })
})
