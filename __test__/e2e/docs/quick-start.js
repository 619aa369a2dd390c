'use strict'

// The steps of the NestJS quick start, for an application that `nest new` has made.

const assert = require('node:assert/strict')
const { exec } = require('node:child_process')
const fs = require('node:fs')
const path = require('node:path')
const { promisify } = require('node:util')
const { root } = require('../package/packed')
const { Child } = require('../../../testbed/child')
const { freePort } = require('../../../testbed/ports')
const { waitFor } = require('../../../testbed/wait')
const { readSamples, withPatientTimeouts } = require('./samples')

const DEADLINE = 120_000

const PAGE = 'docs/start/nestjs.md'
const [, steps] = fs.readFileSync(path.join(root, PAGE), 'utf8').match(/^## Lock a method\n\n(.*?)^## /ms)

const readSample = (file) => readSamples([PAGE]).find(({ name }) => name === file).code
const code = readSample('src/orders.ts')
const NODES = "'redis://localhost:6379'"

function replaced(text, from, to) {
  assert.ok(text.includes(from), `the sample has no ${from}`)
  return text.replace(from, to)
}

/** Does what the page says: saves the two files, and adds their module. */
async function addSample({ shop, build }, sample, warehouse = readSample('src/warehouse.ts')) {
  const file = path.join(shop, 'src', 'app.module.ts')
  const text = fs.readFileSync(file, 'utf8')
  const [, ending] = text.match(/'\.\/app\.controller(.*)'/)

  const orders = replaced(withPatientTimeouts(sample), './warehouse.js', `./warehouse${ending}`)
  fs.writeFileSync(path.join(shop, 'src', 'warehouse.ts'), warehouse)
  fs.writeFileSync(path.join(shop, 'src', 'orders.ts'), orders)
  if (!text.includes('OrdersModule')) {
    const added = replaced(text, 'imports: [', 'imports: [OrdersModule, ')
    fs.writeFileSync(file, `import { OrdersModule } from './orders${ending}'\n${added}`)
  }
  await build()
}

/** @returns {Promise<string>} the application's host and port */
async function startApplication(t, { shop }) {
  const port = await freePort()
  const child = new Child(path.join(shop, 'dist', 'main.js'), { cwd: shop, env: { PORT: port, NO_COLOR: '1' } })
  t.after(() => child.stop())
  let hasEnded = false
  child.ended.then(() => {
    hasEnded = true
  })
  const address = `127.0.0.1:${port}`
  const answersNow = () =>
    fetch(`http://${address}`)
      .then(({ ok }) => ok)
      .catch(() => false)
  await waitFor(async () => hasEnded || (await answersNow()), {
    deadline: DEADLINE,
    every: 50,
    what: 'the application',
  })
  assert.equal(hasEnded, false, child.stdout + child.stderr)
  return address
}

/** Runs the page's command that sends five orders at once, and returns what it prints. */
async function sendOrders(address) {
  const [, command] = steps.match(/^```sh\n(.*?)^```$/ms)
  const options = { env: { ...process.env, no_proxy: '*' }, timeout: DEADLINE }
  const { stdout } = await promisify(exec)(replaced(command, 'localhost:3000', address), options)
  return stdout
}

/** Follows all steps with the Redis server at `url`, and expects the output that the page shows, and no 500. */
async function checkQuickStart(t, made, url) {
  await addSample(made, replaced(code, NODES, JSON.stringify(url)))
  const [, shown] = steps.match(/^```text\n(.*?)^```$/ms)
  const address = await startApplication(t, made)
  assert.equal(await sendOrders(address), shown)

  for (const text of ['a'.repeat(600), '9'.repeat(600), '9'.repeat(300), 'quorlock:', 'constructor', '-1', '07']) {
    const { status } = await fetch(`http://${address}/orders/${text}`, { method: 'POST' })
    assert.ok(status === 400 || status === 410, `${status} for ${text}`)
  }
}

module.exports = {
  DEADLINE,
  NODES,
  addSample,
  checkQuickStart,
  code,
  readSample,
  replaced,
  sendOrders,
  startApplication,
}
