'use strict'

// The NestJS quick start works in an application as `nest new` makes it, and does what its page says. With
// QUORLOCK_TEST_NEST_CLI=latest, npm installs the newest versions of the template and of Nest.

const assert = require('node:assert/strict')
const http = require('node:http')
const path = require('node:path')
const { test } = require('node:test')
const { linkAll, projectOf, runNode } = require('../../nestjs/consumer')
const { pack, root, temporaryFolder } = require('../package/packed')
const { runCommand } = require('../../../scripts/support/command.mjs')
const { useCluster } = require('../../../testbed/cluster')
const { waitFor, withTimeout } = require('../../../testbed/wait')
const {
  DEADLINE,
  NODES,
  addSample,
  checkQuickStart,
  code,
  readSample,
  replaced,
  sendOrders,
  startApplication,
} = require('./quick-start')

const version = process.env.QUORLOCK_TEST_NEST_CLI

/** Answers to the questions of `nest new`. Nest 11 asks none of them. The pinned packages have no types of Jest. */
const answers = {
  'the default answers': [],
  ...(version !== '11' && {
    'CommonJS, without tracing': ['--type=cjs', '--no-observe', ...(version ? [] : ['--skip-tests'])],
  }),
}

const cluster = useCluster(3)

/** @returns {Promise<{ shop: string, build: () => Promise<string> }>} the folder of a new application */
async function makeApplication(options) {
  const all = ['new', 'shop', '--package-manager=npm', '--skip-git', ...options]
  const env = { CI: '1' } // asks no questions
  if (version === undefined) {
    const folder = projectOf(12)
    const modules = path.join(folder, 'node_modules')
    const tools = path.join(root, 'testbed/packages/tools/node_modules')
    linkAll(tools, modules, ['typescript', 'vitest'])
    linkAll(path.join(tools, '@nestjs'), path.join(modules, '@nestjs'))
    const nest = path.join(modules, '@nestjs', 'cli', 'bin', 'nest.js')
    await runNode([nest, ...all, '--skip-install'], { cwd: folder, env })
    const shop = path.join(folder, 'shop')
    return { shop, build: () => runNode([nest, 'build'], { cwd: shop, env }) }
  }
  const runOrFail = async (cwd, ...command) => {
    const { code, output } = await runCommand(command[0], command.slice(1), { cwd, env })
    assert.equal(code, 0, output)
  }
  const folder = temporaryFolder('nest-new')
  const shop = path.join(folder, 'shop')
  await runOrFail(folder, 'npx', '--yes', `@nestjs/cli@${version}`, ...all)
  await runOrFail(shop, 'npm', 'install', pack().tarball)
  return { shop, build: () => runOrFail(shop, 'npm', 'run', 'build') }
}

async function order(address) {
  const response = await fetch(`http://${address}/orders/7`, { method: 'POST' })
  return `${response.status} ${response.ok ? await response.text() : (await response.json()).message}`
}

/** The first application. The last tests use it again. */
let first

const repeated = (count, text) => Array(count).fill(text)

for (const [name, options] of Object.entries(answers)) {
  test(`the NestJS quick start accepts only three of five orders for three books in a "nest new" project with ${name}`, async (t) => {
    const made = await makeApplication(options)
    first ??= made
    await checkQuickStart(t, made, cluster.urls[0])
  })
}

test('without @WithLock, the NestJS quick start oversells by accepting five orders for three books', async (t) => {
  const made = await (first ?? makeApplication([]))
  const unlocked = replaced(code, code.match(/^ *@WithLock.*\n/m)[0], '')
  // On a busy machine, the orders can arrive far apart. So the warehouse, instead of sleeping, waits for all five.
  const waitForAll = `
    const waiting: Array<() => void> = []
    const sleep = (_ms: number) =>
      new Promise<void>((resolve) => {
        if (waiting.push(resolve) >= 5) for (const wake of waiting) wake()
      })`
  const warehouse = readSample('src/warehouse.ts').replace(/^import .*/m, waitForAll)
  await addSample(made, replaced(unlocked, NODES, JSON.stringify(cluster.urls[0])), warehouse)
  assert.equal(await sendOrders(await startApplication(t, made)), '201\n'.repeat(5))
})

/** A service with 100 books, which two processes ask. */
async function startWarehouse(t) {
  let books = 100
  const server = http.createServer((request, response) => {
    if (request.method === 'POST') books -= 1
    response.end(String(books))
  })
  await new Promise((resolve) => server.listen(0, '127.0.0.1', resolve))
  t.after(() => server.close())
  const url = `http://127.0.0.1:${server.address().port}`
  const ask = (method) => `async (_id: number) => Number(await (await fetch('${url}', { method: '${method}' })).text())`
  return { sample: `{ count: ${ask('GET')}, reserve: ${ask('POST')} }`, left: () => books }
}

test('two processes of the NestJS quick start sell each of 100 books once while one of three servers dies', async (t) => {
  const made = await (first ?? makeApplication([]))
  const warehouse = await startWarehouse(t)
  // On a busy machine, the last of the orders waits longer than it may by default.
  const sample = replaced(code, NODES, `${JSON.stringify(cluster.urls)}, wait: ${DEADLINE}`)
  await addSample(made, sample, `export const warehouse = ${warehouse.sample}`)
  const services = await Promise.all([startApplication(t, made), startApplication(t, made)])
  const answers = Promise.all(Array.from({ length: 300 }, (_, i) => order(services[i % 2])))
  await waitFor(() => warehouse.left() < 100, { deadline: DEADLINE })
  await cluster.servers[0].kill()
  const all = await withTimeout(DEADLINE, answers, 'all answers')
  assert.deepEqual(all.sort(), [...repeated(100, '201 sold'), ...repeated(200, '410 sold out')])
  assert.equal(warehouse.left(), 0)
})
