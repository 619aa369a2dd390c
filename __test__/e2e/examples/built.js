'use strict'

// Starts the built examples against real servers.

const fs = require('node:fs')
const path = require('node:path')
const { createRequire } = require('node:module')
const { pathToFileURL } = require('node:url')
const { waitFor } = require('../../../testbed/wait')

const EXAMPLES = path.join(__dirname, '../../../examples')

// Servers and child processes are stopped by exit handlers, which a signal alone would skip.
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1))

/** Waits for a condition. The deadline only ends a test that has failed. */
const waitUntil = (condition, what) => waitFor(condition, { deadline: 120_000, every: 20, what })

/**
 * Starts the example until test `t` ends. `blocker` is a connection to its database: `end()` also ends the locks that it holds.
 *
 * @param {string} name a folder of examples/
 * @param {(main: string) => Promise<object>} start
 */
async function open(t, name, start) {
  const main = path.join(EXAMPLES, name, 'dist', 'main.js')
  if (!fs.existsSync(main)) throw new Error(`examples/${name} is not built: npm test -- e2e/examples`)
  const service = await start(main)
  const { Client } = createRequire(main)('pg')
  const [database, blocker] = [1, 2].map(() => new Client({ connectionString: service.env.DATABASE_URL }))
  t.after(async () => {
    await Promise.all([database.end(), blocker.end()])
    await service.close()
  })
  await Promise.all([database.connect(), blocker.connect()])
  return { ...service, blocker, sql: async (text) => (await database.query(text)).rows }
}

/** Imports a file from examples/. */
const load = (file) => import(pathToFileURL(path.join(EXAMPLES, file)).href)

module.exports = { load, open, waitUntil }
