'use strict'

// A process freezes within its transaction, and the next one gets the lock. With the documented database lock, the
// transactions run one after the other, and no update is lost.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { before, describe, test } = require('node:test')
const { add, connect } = require('./fixtures/adder')
const { startMariadb } = require('./mariadb')
const { startPostgres } = require('../../integration/fallback/postgres')
const { Child } = require('../../../testbed/child')
const { useCluster } = require('../../../testbed/cluster')
const { isStopped } = require('../../helpers/proc')
const { createRedlock } = require('../../helpers/quorlock')
const { createSuiteScope } = require('../../helpers/suite')
const { waitFor } = require('../../../testbed/wait')

const ROUNDS = Number(process.env.QUORLOCK_FROZEN_ROUNDS ?? 20)

const readPage = (file) => fs.readFileSync(path.join(__dirname, '../../..', file), 'utf8')

for (const [name, start, page, words] of [
  ['Postgres', startPostgres, readPage('docs/guide/fencing-tokens.md'), /^SELECT pg_advisory_xact_lock.+?(?=;)/m],
  ['MariaDB', startMariadb, readPage('docs/recipes/mysql.md'), /^INSERT INTO locks .+?(?=;)/m],
]) {
  describe(`a lock holder freezes inside a ${name} transaction`, () => {
    const suite = createSuiteScope()
    const cluster = useCluster(1)
    let url
    let query

    before(async () => {
      const server = await start()
      suite.after(() => server.stop())
      url = server.url
      query = await connect(url)
      suite.after(() => query.end())
      await query('CREATE TABLE counter (value int NOT NULL)')
      await query('CREATE TABLE locks (name varchar(255) PRIMARY KEY)')
    })

    /** Lets two processes each add 1, `rounds` times, and resolves with the number of lost updates. */
    async function countLostUpdates(t, first, rounds) {
      await query('DELETE FROM counter')
      await query('INSERT INTO counter VALUES (0)')
      const script = path.join(__dirname, 'fixtures', 'adder.js')
      const child = new Child(script, { args: [JSON.stringify({ nodes: cluster.urls, url, first })] })
      t.after(() => child.stop())
      await child.message((message) => message === 'ready')
      const redlock = createRedlock(t, cluster.urls, { wait: 60_000 })
      for (let i = 0; i < rounds; i += 1) {
        child.send('add')
        await child.message((message) => message === 'frozen')
        // The message comes just before the process stops. A SIGCONT before that would have no effect.
        await waitFor(() => isStopped(child.pid), { every: 1 })
        const goOn = () => child.kill('SIGCONT')
        // The database lock waits for the frozen process, so that process must resume soon afterwards.
        await add(redlock, query, first, first && { begins: () => setTimeout(goOn, 10) })
        goOn()
        await child.message((message) => message === 'added')
      }
      return 2 * rounds - (await query('SELECT value FROM counter')).value
    }

    test(`an update in ${name} is lost when a lock holder freezes in a transaction that takes no database lock`, async (t) => {
      assert.equal(await countLostUpdates(t, undefined, 1), 1)
    })

    test(`no update in ${name} is lost when a lock holder freezes in a transaction that takes the documented database lock`, async (t) => {
      assert.equal(await countLostUpdates(t, page.match(words)[0], ROUNDS), 0)
    })
  })
}
