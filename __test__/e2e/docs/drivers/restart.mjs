// What a restart of Postgres does to the connections of a sample. Without the right listeners, it ends the process.

import assert from 'node:assert/strict'
import { mock } from 'node:test'
import { waitFor } from '../../../../testbed/wait.js'

const OTHERS =
  "FROM pg_stat_activity WHERE datname = current_database() AND backend_type = 'client backend' AND pid <> pg_backend_pid()"

/**
 * Ends all connections as a restart would, first while `use` is in the middle of its work on `table`, and then while
 * they are idle. `use` must work again each time.
 */
export async function assertSurvivesRestarts({ require }, table, use) {
  const warn = mock.method(console, 'warn', () => {})
  const admin = new (require('pg').Client)()
  await admin.connect()
  const endConnections = () => admin.query(`SELECT pg_terminate_backend(pid) ${OTHERS}`)

  await admin.query(`BEGIN; LOCK TABLE ${table}`)
  const interrupted = assert.rejects(use(), /terminat|connection/i)
  await waitFor(async () => {
    const blocked = 'SELECT FROM pg_locks WHERE relation = $1::regclass AND NOT granted'
    return (await admin.query(blocked, [table])).rowCount > 0
  })
  await endConnections()
  await interrupted
  await admin.query('ROLLBACK')
  await waitFor(() => use().then(() => true))

  warn.mock.resetCalls()
  await endConnections()
  await waitFor(() => warn.mock.callCount() > 0)
  await waitFor(() => use().then(() => true))
  await admin.end()
}
