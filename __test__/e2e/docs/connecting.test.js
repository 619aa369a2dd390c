'use strict'

// Runs the samples of docs/operations/connecting.md that need a special server: one with a password or TLS, Sentinels or
// a cluster. They get real addresses and file paths, and patient timeouts. Each must then lock on the right server.

const assert = require('node:assert/strict')
const { createPrivateKey } = require('node:crypto')
const { once } = require('node:events')
const fs = require('node:fs')
const net = require('node:net')
const path = require('node:path')
const { after, before, test } = require('node:test')
const { pathToFileURL } = require('node:url')
const { makeCertificates, readPem } = require('../../helpers/pem')
const { RedisServer, hasTls } = require('../../../testbed/redis-server')
const { GROUP, findSlotOwner, startSentinels, startSharded } = require('../../helpers/topologies')
const { compile } = require('../../../testbed/compilers')
const { getSamplePath, makeWorkspace, readSamples, saveSample, withPatientTimeouts } = require('./samples')

const samples = readSamples(['docs/operations/connecting.md']).filter(({ directive }) => directive === 'tested-by')
const KEY = 'lock:sample'
const needsTls = { skip: !process.env.CI && !hasTls() && 'the server was built without TLS' }

const secrets = { REDIS_PASSWORD: 'for-redis', SENTINEL_PASSWORD: 'for-sentinel', KEY_PASSPHRASE: 'for-the-key' }
Object.assign(process.env, secrets)

let folder
let certificates

before(() => {
  folder = makeWorkspace().folder
  certificates = makeCertificates()

  for (const sample of samples) saveSample(folder, sample, withPatientTimeouts(sample.code))
  const flags = ['--exactOptionalPropertyTypes', 'false']
  compile('typescript-latest', samples.map(getSamplePath), { cwd: folder, skipLibCheck: true, flags, outDir: 'built' })
})
after(() => certificates?.remove())

test('this file has a test for every sample that the connection guide marks with a "tested-by" comment', () => {
  const source = fs.readFileSync(__filename, 'utf8')
  assert.deepEqual(
    samples.map(({ name }) => name).filter((name) => !source.includes(`'${name}'`)),
    [],
  )
})

test('the documented sample with an ACL user and a database number acquires a lock', async (t) => {
  const server = await startServer(t, { password: 'not for the sample' })
  await server.command('ACL', 'SETUSER', 'quorlock', 'on', `>${secrets.REDIS_PASSWORD}`, '~*', '&*', '+@all')
  await server.command('SELECT', 2)

  await runSample('acl-user.ts', { 'redis.internal:6379': server }, async ({ redlock }) => {
    await assertLocksOn(server, redlock)
    assert.equal(redlock.stats().nodes[0].name, 'locks')
  })
})

test('the documented sample for a unix socket acquires a lock', { skip: process.platform === 'win32' }, async (t) => {
  const server = await startServer(t)
  const places = { '/run/redis/redis.sock': server.socket }
  await runSample('socket.ts', places, ({ redlock }) => assertLocksOn(server, redlock))
})

test("the documented sample that reuses BullMQ's connection settings acquires a lock", async (t) => {
  const server = await startServer(t)
  await runSample('queues.ts', { 'redis.internal:6379': server }, async ({ redlock, queue }) => {
    try {
      await queue.add('welcome', {})
      await assertLocksOn(server, redlock, 'locks:')
    } finally {
      await queue.close()
    }
  })
})

test('the documented Sentinel sample acquires a lock while the first Sentinel is down', async (t) => {
  const { primary, sentinels } = await startSentinels(t)
  await sentinels[0].kill()

  const places = { 'sentinel-1:26379': sentinels[0], 'sentinel-2:26379': sentinels[1] }
  await runSample('sentinel.ts', places, ({ redlock }) => assertLocksOn(primary, redlock))
})

test('the documented sample for Sentinel with credentials and TLS acquires a lock', needsTls, async (t) => {
  const tls = { ca: certificates.ca, ...certificates.server }
  const password = secrets.REDIS_PASSWORD
  const config = [
    'tls-replication yes',
    `sentinel auth-pass ${GROUP} ${password}`,
    `user quorlock on >${secrets.SENTINEL_PASSWORD} &* +@all`,
  ].join('\n')
  const { primary, sentinels } = await startSentinels(
    t,
    { tls, password, args: ['--tls-replication', 'yes', '--masterauth', password] },
    { tls, config, password: 'not for the sample' },
  )

  const places = Object.fromEntries(sentinels.map((server, i) => [`sentinel-${i + 1}:26379`, server]))
  await runSample('sentinel-tls.ts', { ...places, ...trustOurCa() }, ({ redlock }) => assertLocksOn(primary, redlock))
})

test('the documented Redis Cluster samples lock on the server that owns the hash slot', async (t) => {
  const primaries = (await startSharded(t)).servers.slice(0, 3)
  const owner = await findSlotOwner(primaries, '{locks}:')
  const others = primaries.filter((server) => server !== owner)
  const locksOnOwner = ({ redlock }) => assertLocksOn(owner, redlock, '{locks}:')

  await t.test(
    'the Redis Cluster sample locks on the server that owns the hash slot, even if that server is not in its configuration',
    () => runSample('cluster.ts', { 'cluster-1:6379': others[0], 'cluster-2:6379': others[1] }, locksOnOwner),
  )

  await t.test('the natMap sample reaches a Redis Cluster through a gateway', async (t) => {
    const places = {}
    for (const [i, server] of [...others, owner].entries()) {
      places[`10.0.0.${i + 1}:6379`] = `127.0.0.1:${server.port}`
      places[`gateway:700${i + 1}`] = await startTunnel(t, server)
    }
    await runSample('nat.ts', places, locksOnOwner)
    assert.ok(places['gateway:7003'].connections > 0)
  })
})

test('the documented sample for TLS with a private CA acquires a lock', needsTls, async (t) => {
  const server = await startTlsServer(t, certificates.server)
  const places = { 'redis.internal:6379': server, ...trustOurCa() }
  await runSample('tls.ts', places, ({ redlock }) => assertLocksOn(server, redlock))
})

test(
  'the documented sample for mutual TLS with an encrypted key and a server name acquires a lock',
  needsTls,
  async (t) => {
    const server = await startTlsServer(t, { ...certificates.named, clientAuth: true })
    const encryption = { type: 'pkcs8', format: 'pem', cipher: 'aes-256-cbc', passphrase: secrets.KEY_PASSPHRASE }
    const keyFile = path.join(folder, 'encrypted.key')
    fs.writeFileSync(keyFile, createPrivateKey(readPem(certificates.client.key)).export(encryption))

    const places = {
      '10.0.0.1:6379': server,
      'redis.example.com': 'redis.test',
      '/etc/redis/client.crt': certificates.client.cert,
      '/etc/redis/client.key': keyFile,
      ...trustOurCa(),
    }
    await runSample('mutual-tls.ts', places, ({ redlock }) => assertLocksOn(server, redlock))
  },
)

test(
  'the documented sample that skips the host name check accepts a certificate for another name',
  needsTls,
  async (t) => {
    const server = await startTlsServer(t, certificates.named)
    const places = { '10.0.0.1:6379': server, ...trustOurCa() }
    await runSample('any-name.ts', places, ({ redlock }) => assertLocksOn(server, redlock))
  },
)

test('the documented sample that skips verification accepts a self-signed certificate', needsTls, async (t) => {
  const server = await startTlsServer(t, certificates.own)
  await runSample('unverified.ts', { 'redis.internal:6379': server }, ({ redlock }) => assertLocksOn(server, redlock))
})

test(
  'the documented sample with a password function keeps locking after the password is rotated',
  needsTls,
  async (t) => {
    const server = await startTlsServer(t, certificates.server, { password: 'old' })
    const passwordFile = path.join(folder, 'password')
    fs.writeFileSync(passwordFile, 'old\n')

    const places = { 'redis.internal:6379': server, '/run/secrets/redis-password': passwordFile, ...trustOurCa() }
    await runSample('rotating.ts', places, async ({ redlock }) => {
      await assertLocksOn(server, redlock)

      fs.writeFileSync(passwordFile, 'new\n')
      await server.command('CONFIG', 'SET', 'requirepass', 'new')
      for (const type of ['normal', 'pubsub']) await server.command('CLIENT', 'KILL', 'TYPE', type)
      await assertLocksOn(server, redlock)
    })
  },
)

const trustOurCa = () => ({ '/etc/redis/ca.crt': certificates.ca })

async function startServer(t, options) {
  const server = await RedisServer.start(options)
  t.after(() => server.stop())
  return server
}

function startTlsServer(t, certificate, options) {
  return startServer(t, { tls: { ca: certificates.ca, ...certificate }, ...options })
}

/** Forwards a port of its own to a server, and counts the connections. */
async function startTunnel(t, server) {
  const tunnel = { connections: 0 }
  const listener = net.createServer((client) => {
    tunnel.connections += 1
    const upstream = net.connect(server.port, '127.0.0.1')
    client.on('error', () => upstream.destroy()).pipe(upstream)
    upstream.on('error', () => client.destroy()).pipe(client)
  })
  await once(listener.listen(0, '127.0.0.1'), 'listening')
  t.after(() => void listener.close())
  return Object.assign(tunnel, { port: listener.address().port })
}

/**
 * Loads a compiled sample and passes its exports to `use`. `places` maps each address or path of the sample to a text,
 * or to a server. The address of a server may be written as `host:port` or as the options `host` and `port`.
 */
async function runSample(name, places, use) {
  const sample = samples.find((sample) => sample.name === name)
  const file = path.join(folder, 'built', getSamplePath(sample).replace(/ts$/, 'js'))

  let code = fs.readFileSync(file, 'utf8')
  for (const [written, real] of Object.entries(places)) {
    const before = code
    if (typeof real === 'string') {
      code = code.replaceAll(written, real.replaceAll('\\', '/'))
    } else {
      const [host, port] = written.split(':')
      code = code
        .replaceAll(written, `127.0.0.1:${real.port}`)
        .replaceAll(new RegExp(`host: '${host}',\\s+port: ${port}`, 'g'), `host: '127.0.0.1', port: ${real.port}`)
    }
    assert.notEqual(code, before, `${name} has no ${written}`)
  }
  fs.writeFileSync(file, code)

  // Node.js stops following symbolic links if the last file that it looked at was a socket, such as that of a server
  // which an earlier test has removed. The sample's packages would then not find their dependencies.
  fs.statSync(file)

  const exported = await import(pathToFileURL(file).href)
  try {
    await use(exported)
  } finally {
    await exported.redlock.close({ timeout: 0 })
  }
}

async function assertLocksOn(server, redlock, keyPrefix = '') {
  const lock = await redlock.acquire(KEY, 60_000, { wait: 120_000 })
  assert.equal(await server.getLockId(keyPrefix + KEY), lock.id)
  await lock.release()
}
