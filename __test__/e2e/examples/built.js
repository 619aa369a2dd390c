'use strict'

// Starts the built examples against real servers.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { createRequire } = require('node:module')
const { pathToFileURL } = require('node:url')
const { Child } = require('../../../testbed/child')
const { exitOnInterruption } = require('../../../testbed/interruption')
const { waitFor } = require('../../../testbed/wait')

const EXAMPLES = path.join(__dirname, '../../../examples')

// Servers and child processes are stopped by exit handlers, which a signal alone would skip.
exitOnInterruption()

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
  if (!fs.existsSync(main)) throw new Error(`examples/${name} is not built: npm run setup`)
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

/**
 * Starts the program behind `npm run example -- <name>`. Resolves with its `child`, the `url` of its page, the `api` of
 * one of its processes, the servers' addresses in `env`, and `interrupt()`, which does what Ctrl-C does.
 */
async function launchPage(name) {
  const child = new Child(path.join(EXAMPLES, name, 'run', 'main.mjs'), { args: ['--port', 0] })
  const addresses = await child.message(undefined, 300_000)
  const interrupt = async () => {
    child.kill('SIGINT')
    const { code, stderr } = await child.ended
    assert.equal(code, 130, stderr)
  }
  return { ...addresses, child, interrupt }
}

/** Asserts that the program has printed the page's address, and serves the page and the files that it names there. */
async function assertPageIsServed({ child, url }) {
  await waitUntil(() => child.stdout.includes(`Open ${url},`), 'the address is printed')
  assert.equal(new URL(url).hostname, '127.0.0.1', 'localhost may lead to another program on [::1]')
  const html = await (await fetch(url)).text()
  assert.match(html, /<title>.+<\/title>/)

  const files = [...html.matchAll(/<(?:script|link) [^>]*(?:src|href)="([^"]+)"/g)].map(([, file]) => file)
  assert.ok(files.some((file) => file.endsWith('.js')))
  for (const file of files) {
    const response = await fetch(new URL(file, url))
    assert.equal(response.status, 200, file)
    assert.notEqual(await response.text(), '', file)
  }
}

/** Imports a file from examples/. */
const load = (file) => import(pathToFileURL(path.join(EXAMPLES, file)).href)

module.exports = { assertPageIsServed, launchPage, load, open, waitUntil }
