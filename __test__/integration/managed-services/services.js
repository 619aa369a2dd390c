'use strict'

// Imitations of managed Redis services: a real server, behind an endpoint with the restrictions that the provider documents or that
// its users have reported. They show that quorlock copes with those restrictions, and not that it works on the real service.
// docs/operations/managed-services.md has a row for each.

const { makeCertificates, readPem } = require('../../helpers/pem')
const { RedisServer } = require('../../../testbed/redis-server')
const { startOneShard } = require('../../helpers/topologies')
const { startEndpoint } = require('./endpoint')

/** No provider lets its customers administer the server. */
const ADMINISTRATION = ['CONFIG', 'DEBUG', 'REPLICAOF', 'SLAVEOF', 'SAVE', 'BGSAVE', 'SHUTDOWN', 'MIGRATE', 'MODULE']
const REPLICATION_IDS = ['master_replid', 'master_replid2']
const IDENTITY = ['run_id', 'uptime_in_seconds', ...REPLICATION_IDS]

/**
 * Besides the rules of its endpoint, a service has:
 *   sharded       the server enforces hash slots, so the key prefix needs a hash tag
 *   certificate   'name' or 'address', for what the certificate is valid, or 'self-signed'. Without it, there is no TLS
 *   user          the ACL user, if it is not `default`
 *   evicts        the default eviction policy deletes keys with a ttl
 */
const SERVICES = {
  ElastiCache: { certificate: 'name', evicts: true },
  'ElastiCache, cluster mode': { sharded: true, certificate: 'name', announce: 'localhost', evicts: true },
  'ElastiCache Serverless': {
    sharded: true,
    certificate: 'name',
    announce: 'localhost',
    user: 'app',
    unknown: ['CLIENT ID', 'CLIENT LIST', 'CLIENT INFO', 'CLIENT SETINFO', 'SLOWLOG', 'KEYS', 'PSUBSCRIBE', 'WAIT'],
    scriptsNeedKeys: true,
    notInScripts: ['INFO'],
    hiddenInfo: [...IDENTITY, 'maxmemory', 'maxmemory_policy'],
  },
  MemoryDB: { sharded: true, certificate: 'name', announce: 'localhost', user: 'app' },
  'Azure Managed Redis, OSS policy': {
    sharded: true,
    certificate: 'name',
    announce: '127.0.0.1',
    notInScripts: ['INFO'],
    hiddenInfo: [...REPLICATION_IDS, 'maxmemory_policy'],
  },
  'Azure Managed Redis, Enterprise policy': {
    sharded: true,
    looksStandalone: true,
    certificate: 'name',
    unknown: ['CLUSTER'],
    notInScripts: ['INFO'],
    hiddenInfo: [...REPLICATION_IDS, 'maxmemory_policy'],
  },
  'Memorystore for Redis': { certificate: 'address', unknown: ['CLIENT', 'CLUSTER', 'ACL'], evicts: true },
  'Memorystore for Redis Cluster': {
    sharded: true,
    certificate: 'address',
    announce: '127.0.0.1',
    unknown: ['CLIENT SETINFO'],
    evicts: true,
  },
  'Redis Cloud': {
    unknown: ['CLUSTER', 'ROLE'],
    notInScripts: ['INFO'],
    hiddenInfo: [...REPLICATION_IDS, 'maxmemory_policy'],
  },
  'Redis Cloud, RESP2': {
    unknown: ['CLUSTER', 'ROLE', 'HELLO 3'],
    notInScripts: ['INFO'],
    hiddenInfo: [...REPLICATION_IDS, 'maxmemory_policy'],
  },
  Upstash: {
    certificate: 'name',
    unknown: ['CLUSTER', 'ROLE', 'SLOWLOG', 'SPUBLISH', 'SSUBSCRIBE'],
    notInScripts: ['INFO'],
    hiddenInfo: IDENTITY,
  },
  'Heroku Key-Value Store': { certificate: 'self-signed' },
}

/**
 * Starts the imitation of a service. `t.after` must stop it. Resolves with what a user would configure.
 *
 * @returns {Promise<{ url: string, keyPrefix: string, server: RedisServer }>}
 */
async function startService(t, { sharded, certificate, user, evicts, unknown = [], ...rules }) {
  const args = evicts ? ['--maxmemory', '1gb', '--maxmemory-policy', 'volatile-lru'] : []
  const options = { password: 'secret', args }
  const server = sharded ? await startOneShard(t, options) : await RedisServer.start(options)
  t.after(() => server.stop())
  if (user) await server.command('ACL', 'SETUSER', user, 'on', '>secret', '~*', '&*', '+@all')

  const { tls, host, query } = certificate ? securityOf(certificate) : { host: '127.0.0.1', query: '' }
  const endpoint = await startEndpoint(server.port, { ...rules, tls, unknown: [...ADMINISTRATION, ...unknown] })
  t.after(() => endpoint.stop())

  const url = `${tls ? 'rediss' : 'redis'}://${user ?? ''}:secret@${host}:${endpoint.port}${query}`
  return { url, keyPrefix: sharded ? '{locks}:' : '', server }
}

let files

/** Our own authority also stands in for the public ones, which a URL would not have to name. */
function securityOf(certificate) {
  if (files === undefined) {
    files = makeCertificates()
    files.name = files.make('name', ['subjectAltName=DNS:localhost'])
    files.address = files.make('address', ['subjectAltName=IP:127.0.0.1'])
    process.once('exit', files.remove)
  }

  const isSelfSigned = certificate === 'self-signed'
  const { cert, key } = isSelfSigned ? files.own : files[certificate]
  return {
    tls: { cert: readPem(cert), key: readPem(key) },
    host: certificate === 'address' ? '127.0.0.1' : 'localhost',
    query: isSelfSigned ? '?ssl_cert_reqs=none' : `?ssl_ca_certs=${files.ca}`,
  }
}

module.exports = { SERVICES, startService }
