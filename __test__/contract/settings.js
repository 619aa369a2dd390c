'use strict'

// The settings in which features.js tries every feature. Each differs from three healthy servers in one respect.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { startCluster } = require('../faults/fault')
const { connectAllNodes } = require('../helpers/quorlock')
const { GROUP, startSentinels, startSharded } = require('../helpers/topologies')
const { freePort } = require('../../testbed/ports')

const getUnreachableUrls = () => Promise.all([1, 2, 3].map(async () => `redis://127.0.0.1:${await freePort()}`))

/** The rules of the command in SECURITY.md. */
function readDocumentedAcl() {
  const page = fs.readFileSync(path.join(__dirname, '../../SECURITY.md'), 'utf8')
  const [, rules] = page.match(/^ACL SETUSER \S+ on >\S+ (.+)$/m)
  return rules.split(' ')
}

/** Gives the servers a user with the documented ACL, and returns the nodes by which it logs in. */
async function addDocumentedUser(cluster) {
  for (const rule of ['on', '>secret', ...readDocumentedAcl()]) {
    // As the page says, servers before 7.2 do not know this one.
    await cluster.all('ACL', 'SETUSER', 'app', rule).catch((error) => assert.equal(rule, '+client|setinfo', error))
  }
  return cluster.urls.map((url) => ({ url, username: 'app', password: 'secret' }))
}

/**
 * Each setting has:
 * - `locksFrom`: 'the nodes', 'the fallback', or 'nowhere' if calls must fail as unavailable
 * - `health`: the status of the health check
 * - `refused`: the error of each feature that the documentation says is refused
 * - `notOffered`: the features of which the documentation says nothing, and which are not tried
 * - `start(scope)`: starts the servers. It resolves with the `options` of the module and the `upCount` of its nodes, or with
 *   `createProvider` in their place, and perhaps with a `check` that runs after each test
 */
const settings = {
  'the documented ACL': {
    locksFrom: 'the nodes',
    health: 'up',
    async start(scope) {
      const cluster = await startCluster(scope)
      const nodes = await addDocumentedUser(cluster)
      const check = async () =>
        assert.deepEqual((await cluster.all('ACL', 'LOG')).flat(), [], 'the ACL has denied a command')
      return { options: { nodes }, upCount: 3, check }
    },
  },

  'a node down': {
    locksFrom: 'the nodes',
    health: 'degraded',
    async start(scope) {
      // Only the records of a process that has seen all three servers show that the other two have not restarted.
      const cluster = await startCluster(scope)
      await (await connectAllNodes(scope, cluster.urls, { restartGuard: 'observed' })).withLock(
        'lock:first',
        5000,
        () => {},
        { wait: 60_000 },
      )
      await cluster.servers[0].kill()
      return { options: { nodes: cluster.urls }, upCount: 2 }
    },
  },

  'no quorum': {
    locksFrom: 'nowhere',
    health: 'down',
    start: async () => ({ options: { nodes: await getUnreachableUrls() }, upCount: 0 }),
  },

  Sentinel: {
    locksFrom: 'the nodes',
    health: 'up',
    async start(scope) {
      const { hosts } = await startSentinels(scope)
      return { options: { nodes: { sentinels: hosts, group: GROUP } }, upCount: 1 }
    },
  },

  'a Cluster': {
    locksFrom: 'the nodes',
    health: 'up',
    async start(scope) {
      const { hosts } = await startSharded(scope)
      return { options: { nodes: { cluster: hosts }, keyPrefix: '{locks}:' }, upCount: 1 }
    },
  },

  'sharded: true': {
    locksFrom: 'the nodes',
    health: 'up',
    async start(scope) {
      const { hosts } = await startSharded(scope)
      return { options: { nodes: { cluster: hosts }, sharded: true }, upCount: 3 }
    },
  },

  memory: {
    locksFrom: 'the nodes',
    health: 'up',
    start: () => ({ options: { nodes: 'memory' }, upCount: 1 }),
  },

  'an idle fallback': {
    locksFrom: 'the nodes',
    health: 'up',
    start: async (scope) => ({ options: { nodes: (await startCluster(scope)).urls, fallback: 'local' }, upCount: 3 }),
  },

  'an active fallback': {
    locksFrom: 'the fallback',
    health: 'down',
    start: async () => ({ options: { nodes: await getUnreachableUrls(), fallback: 'local' }, upCount: 0 }),
  },

  Postgres: {
    locksFrom: 'the nodes',
    hasNodes: false,
    refused: {
      semaphores: { name: 'TypeError', message: /limit/ },
      tickets: { code: 'ERR_INVALID_STATE', message: /Postgres/ },
    },
    notOffered: ['fencing', 'jobs', 'the health check'],
    async start(scope) {
      const { openProvider, startPostgres } = require('../integration/fallback/postgres')
      const { url, stop } = await startPostgres()
      scope.after(stop)
      return { createProvider: (t) => openProvider(t, url, {}, { max: 20 }).provider }
    },
  },
}

/** The others are left to the nightly run. */
const SETTINGS_IN_CI = ['the documented ACL', 'an idle fallback', 'an active fallback']

module.exports = { addDocumentedUser, readDocumentedAcl, SETTINGS_IN_CI, settings }
