'use strict'

// A test must not begin with a Redis Cluster that is still forming, because a client would report it as down.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { startRedisCluster } = require('../../../testbed/redis-cluster')

/** About one cluster in three has a server that learns of some slots seconds later than of its peers. */
const CLUSTERS = 8

test('every server of a new Redis Cluster knows all slots, even if it does not require full coverage', async (t) => {
  const start = async () => {
    const cluster = await startRedisCluster({ shards: 3 }, { args: ['--cluster-require-full-coverage', 'no'] })
    t.after(() => cluster.stop())
    return cluster.all('CLUSTER', 'INFO')
  }

  const replies = await Promise.all(Array.from({ length: CLUSTERS }, start))
  for (const info of replies.flat()) assert.match(info, /^cluster_slots_assigned:16384\r$/m)
})
