'use strict'

// A `PostgresLockProvider` in a process that has loaded `quorlock/nestjs`.

const assert = require('node:assert/strict')
const { once } = require('node:events')
const { test } = require('node:test')
const { currentLock } = require('../../../dist/nestjs')
const { LockLostError, uniqueKey } = require('../../helpers/quorlock')
const { openProvider, usePostgres } = require('./postgres')

const pg = usePostgres()

test("the samples' check of currentLock() stops work whose Postgres lock has been lost", async (t) => {
  const { provider, pool } = openProvider(t, pg.url)

  const sale = provider.withLock(uniqueKey(), 60_000, async () => {
    const lost = once(provider, 'lost')
    await Promise.all([lost, pool.query("SELECT pg_terminate_backend(pid) FROM pg_locks WHERE locktype = 'advisory'")])
    currentLock()?.signal.throwIfAborted()
  })
  await assert.rejects(sale, LockLostError)
})
