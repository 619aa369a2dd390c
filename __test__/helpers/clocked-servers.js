'use strict'

// Starts Redis servers that each have their own fake wall clock, for tests of clock skew and drift, and for tests that
// need old servers.

const { Clock } = require('./clock-shim')
const { Cluster } = require('../../testbed/cluster')
const { RedisServer } = require('../../testbed/redis-server')

const startServersWithClocks = (t, count = 3) => startServersWithUptimes(t, Array(count).fill(0))

/** Starts one server for each uptime, in ms. It starts with a clock that is that far behind, which is then set right. */
async function startServersWithUptimes(t, uptimes) {
  const clocks = uptimes.map(() => new Clock())
  for (const [i, clock] of clocks.entries()) clock.step(-uptimes[i])
  const cluster = new Cluster(await Promise.all(clocks.map(({ env }) => RedisServer.start({ env }))))
  for (const clock of clocks) clock.real()
  t.after(async () => {
    await cluster.stop()
    for (const clock of clocks) clock.stop()
  })
  return { cluster, clocks }
}

module.exports = { startServersWithClocks, startServersWithUptimes }
