'use strict'

// After a failover, a pool may still lead to the server that was the primary. As a replica, it has advisory locks of its own,
// which exclude nobody on the new primary.
// Cases from other projects: instacart/makara#399, bitnami/charts#23219

const assert = require('node:assert/strict')
const fs = require('node:fs')
const { before, after, test } = require('node:test')
const { openProvider } = require('./postgres')
const { uniqueKey, QuorumUnavailableError } = require('../../helpers/quorlock')
const { Server } = require('../../../testbed/server.mjs')

let replica

before(async () => {
  const launch = async (server) => {
    const data = server.path('data')
    const options = ['--username', 'test', '--auth', 'trust', '--encoding', 'UTF8', '--locale', 'C', '--no-sync']
    await server.run('initdb', ['--pgdata', data, ...options])
    fs.writeFileSync(`${data}/standby.signal`, '') // it waits for a primary, and answers reads
    const settings = ['-c', 'listen_addresses=', '-c', `unix_socket_directories=${server.folder}`]
    await server.serve('postgres', ['-D', data, ...settings], /ready to accept read-only connections/)
    return `postgres://test@/postgres?host=${encodeURIComponent(server.folder)}`
  }
  replica = await Server.start('postgres', launch, { stopSignal: 'SIGQUIT' })
})

after(() => replica?.stop())

test('PostgresLockProvider refuses to lock on a Postgres replica, and closes its connection to that replica', async (t) => {
  const { provider, pool } = openProvider(t, replica.url)
  await assert.rejects(provider.tryAcquire(uniqueKey(), 5000), (error) => {
    assert.ok(error instanceof QuorumUnavailableError, String(error))
    assert.equal(error.votes[0].code, 'NOT_MASTER')
    return true
  })
  assert.equal(pool.totalCount, 0, 'the next call connects again, and may reach the primary')
})
