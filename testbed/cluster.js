'use strict'

// Several independent servers, for locks that need a quorum.

const { before, after } = require('node:test')
const { RedisServer } = require('./redis-server')
const { TcpProxy } = require('./proxy')

class Cluster {
  constructor(servers) {
    this.servers = servers
  }

  /** Starts `count` independent servers with the same options. */
  static async start(count = 3, options = {}) {
    const started = await Promise.allSettled(Array.from({ length: count }, () => RedisServer.start(options)))
    const failed = started.find((result) => result.status === 'rejected')
    const servers = started.filter((result) => result.status === 'fulfilled').map((result) => result.value)
    if (failed) {
      await Promise.all(servers.map((server) => server.stop()))
      throw failed.reason
    }
    return new Cluster(servers)
  }

  get urls() {
    return this.servers.map((server) => server.url)
  }

  get ports() {
    return this.servers.map((server) => server.port)
  }

  /** Sends one command to every server. Resolves with the replies in order. */
  all(...args) {
    return Promise.all(this.servers.map((server) => server.command(...args)))
  }

  /** Resolves with the ID of the lock that holds `key` on each server, or null where the key is free. */
  getLockIds(key) {
    return Promise.all(this.servers.map((server) => server.getLockId(key)))
  }

  /** Counts the servers on which `key` exists. */
  async countHolding(key) {
    const replies = await this.all('EXISTS', key)
    return replies.reduce((sum, reply) => sum + reply, 0)
  }

  async stop() {
    await Promise.all(this.servers.map((server) => server.stop()))
  }
}

/** Starts a cluster before the tests of the calling file or suite, and stops it after them. */
function useCluster(count = 3, options = {}) {
  const cluster = new Cluster([])
  before(async () => {
    cluster.servers = (await Cluster.start(count, options)).servers
  })
  after(() => cluster.stop())
  return cluster
}

/** Starts one proxy in front of each server, for test `t`. */
async function startProxies(t, cluster) {
  const started = await Promise.all(cluster.ports.map((port) => TcpProxy.start(port)))
  t.after(() => Promise.all(started.map((proxy) => proxy.stop())))
  return started
}

const getUrls = (nodes) => nodes.map((node) => node.url)

module.exports = { Cluster, useCluster, startProxies, getUrls }
