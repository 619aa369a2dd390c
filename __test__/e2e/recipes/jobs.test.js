'use strict'

// The token recipes of examples/recipes, and calls to a throttled API, do their job whatever happens to the service.
//
// - A crowd: three processes get all requests at once, and some of them twice.
// - A crash: a process is killed right after one effect of a call, and the client or a broker repeats the request at once at another
//   process. This is repeated for every effect.
// - A freeze: the same, but the process continues after its locks have expired.
//
// The tests then check the rows, and what the other companies' services have seen.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { before, describe, test } = require('node:test')
const { Client, Pool, startPostgres } = require('../../integration/fallback/postgres')
const { Child } = require('../../../testbed/child')
const { useCluster } = require('../../../testbed/cluster')
const { createRedlock } = require('../../helpers/quorlock')
const { createSuiteScope } = require('../../helpers/suite')
const { PATIENT } = require('../../helpers/timeouts')
const { waitFor, withTimeout } = require('../../../testbed/wait')
const { buildService, copied } = require('./build')
const { startOutside } = require('./fake-services')

const tables = `${fs.readFileSync(path.join(copied, 'tables.sql'), 'utf8')}
  INSERT INTO connections SELECT name, '', name || ' 0', now() FROM unnest(ARRAY['ann', 'bob', 'eve']) AS name`

const manyOf = (request, length = 30) => Array.from({ length }, (_, i) => request(i))

/**
 * How each recipe is tested:
 *
 * - `recipe`: its name in the titles of the tests
 * - `requests`: the arguments of each call in the crowd. The tests with one call use the first
 * - `result` reads what the calls have left. After one call it must equal `once`, and after the crowd
 *   `all`, or else `once`
 */
const jobs = {
  accessToken: {
    recipe: 'OAuth refresh',
    requests: manyOf(() => ['ann']),
    result: async ({ query, outside }) => [
      outside.rotations.ann,
      ...(await query("SELECT refresh, refreshing FROM connections WHERE tenant = 'ann'")),
    ],
    once: [1, 'ann 1', false],
  },
  token: {
    recipe: 'shared API token',
    requests: manyOf(() => []),
    // After a crash, a second token may be needed. The newest one stays.
    result: async ({ query, outside: { tokens } }) => {
      const [token] = await query('SELECT token FROM tokens')
      return [token === `token-${tokens}`, tokens <= 2]
    },
    once: [true, true],
  },
  askPartner: {
    recipe: 'API concurrency limit',
    requests: manyOf(() => ['how are you?']),
    result: ({ outside, succeeded }) => [succeeded, outside.mostAtOnce <= 5],
    once: [1, true],
    all: [30, true],
  },
}

/** What happens to a process after the n-th effect of a call. Each n has a sandbox of its own. */
const EFFECTS = 6
const createSandboxNames = (fate) => Array.from({ length: EFFECTS }, (_, i) => `${fate}${i + 1}`)
const [killed, frozen] = ['killed', 'frozen'].map(createSandboxNames)

describe('the recipes in examples/recipes', () => {
  const suite = createSuiteScope()
  const cluster = useCluster(3)
  let folder
  let url
  let db
  let outside
  let replicas
  const effectsOf = {}

  before(async () => {
    folder = buildService(['replica.ts'], ['docs/guide/semaphores.md'])

    const postgres = await startPostgres()
    suite.after(() => postgres.stop())
    url = postgres.url
    db = new Pool({ connectionString: url, max: 1 })
    suite.after(() => db.end())
    for (const sandbox of ['whole', 'crowd', ...killed, ...frozen]) {
      await db.query(`CREATE SCHEMA ${sandbox}; SET search_path TO ${sandbox}; ${tables}`)
    }

    outside = await startOutside()
    suite.after(() => outside.stop())
    const start = async (...sandboxes) => {
      const { host, user: username, database } = new Client(url)
      const settings = {
        locks: { nodes: cluster.urls, ...PATIENT },
        postgres: { host, username, database },
        outside: outside.url,
        sandboxes,
      }
      const child = new Child(path.join(folder, 'replica.js'), { args: [JSON.stringify(settings)] })
      suite.after(() => child.stop())
      return { child, urls: await child.message(undefined, 120_000) }
    }
    replicas = await Promise.all([
      start('crowd', 'whole', ...killed, ...frozen),
      start('crowd', ...killed),
      start('crowd', ...frozen),
    ])
    await db.query("ALTER ROLE CURRENT_USER SET idle_in_transaction_session_timeout = '10s'")
  })

  async function call(replica, sandbox, name, args, headers = {}) {
    const body = JSON.stringify(args)
    const request = { method: 'POST', headers: { 'Content-Type': 'application/json', ...headers }, body }
    const response = await fetch(`${replica.urls[sandbox]}/${name}`, request)
    return { status: response.status, ...(await response.json()) }
  }

  /** Runs a statement in a sandbox, and resolves with the first row of its result. */
  async function queryIn(sandbox, sql) {
    const [, { rows }] = await db.query({ text: `SET search_path TO ${sandbox}; ${sql}`, rowMode: 'array' })
    return rows[0]
  }

  /** The result of a job after `succeeded` successful requests. */
  const resultOf = (name, sandbox, succeeded = 1) =>
    jobs[name].result({ query: (sql) => queryIn(sandbox, sql), outside: outside.getSandbox(sandbox), succeeded })

  /** Repeats the first request of a job at a healthy process until it succeeds. */
  async function repeat(name, sandbox) {
    const { requests } = jobs[name]
    const succeeds = async () => {
      const { status } = await call(replicas[0], sandbox, name, requests[0])
      return status === 201
    }
    await waitFor(succeeds, { deadline: 60_000, every: 500, what: `${name} succeeds in ${sandbox}` })
  }

  /** Runs a scheduled job until the query `isDone` returns true. */
  const tick = (name, isDone) =>
    waitFor(async () => (await call(replicas[0], 'whole', name, [])) && (await queryIn('whole', isDone))[0], {
      every: 500,
    })

  /** While a process is frozen, another one repeats its requests. None waits for it longer than its locks and transactions last. */
  async function takeOver(t, stopped) {
    const redlock = createRedlock(t, cluster.urls)
    const areFree = async () => (await redlock.listLocks('frozen*')).length === 0
    await waitFor(areFree, { deadline: 60_000, every: 100, what: 'the locks of the frozen process expire' })
    const answers = stopped.map(({ name, sandbox }) => call(replicas[0], sandbox, name, jobs[name].requests[0]))
    await withTimeout(100_000, Promise.all(answers), 'the calls of the other process')
  }

  for (const name of Object.keys(jobs)) {
    test(`the ${jobs[name].recipe} recipe leaves the expected result after a single call`, async () => {
      const { effects } = await call(replicas[0], 'whole', name, jobs[name].requests[0], { 'stop-after': 'Infinity' })
      assert.ok(effects > 0 && effects <= EFFECTS, `${name} has ${effects} effects`)
      assert.deepEqual(await resultOf(name, 'whole'), jobs[name].once)
      effectsOf[name] = effects
    })
  }

  for (const [name, { requests, once, all = once }] of Object.entries(jobs)) {
    test(`the ${jobs[name].recipe} recipe leaves the expected result after many concurrent and repeated calls to three processes`, async () => {
      const calls = [...requests, ...requests.slice(0, 20)].map((args, i) => call(replicas[i % 3], 'crowd', name, args))
      const answers = await Promise.all(calls)
      assert.ok(answers.every(({ status }) => status !== 500))
      const succeeded = answers.filter(({ status }, i) => status === 201 && i < requests.length)
      assert.deepEqual(await resultOf(name, 'crowd', succeeded.length), all)
    })
  }

  test('with the shared API token recipe, all concurrent calls succeed with a new token when the old one expires', async () => {
    const answers = manyOf((i) => call(replicas[i % 3], 'crowd', 'profile', [`customer-${i}`]))
    for (const { result } of await Promise.all(answers)) assert.equal(result.status, 200)
  })

  test('the OAuth refresh recipe recovers from a lost refresh response, and answers 401 only for the tenant whose access was revoked', async () => {
    const ask = (name, ...args) => call(replicas[0], 'whole', name, args)
    assert.equal((await ask('accessToken', 'bob')).status, 500)
    await tick('finishRefreshes', "SELECT refresh = 'bob 1' FROM connections WHERE tenant = 'bob'")
    assert.equal((await ask('accessToken', 'eve')).status, 401)
    await ask('expire', 'ann', 'ann 1')
    assert.equal((await ask('accessToken', 'ann')).result, 'ann 2')
  })

  for (const [fate, sandboxes] of Object.entries({ killed, frozen })) {
    test(`the recipes recover when a process is ${fate} after any of its side effects and the request is retried elsewhere`, async (t) => {
      const { child, ...victim } = replicas[fate === 'killed' ? 1 : 2]
      const stopped = []
      for (const [name, { requests }] of Object.entries(jobs)) {
        for (const [i, sandbox] of sandboxes.slice(0, effectsOf[name]).entries()) {
          const ended = call(victim, sandbox, name, requests[0], { 'stop-after': i + 1 }).catch(() => {}) // it may die
          stopped.push({ name, sandbox, ended })
        }
      }
      for (const _ of stopped) await child.message((message) => message === 'stopped')
      if (fate === 'killed') {
        await child.stop()
      } else {
        child.kill('SIGSTOP')
        await takeOver(t, stopped)
        child.kill('SIGCONT')
        child.send('go on')
        await Promise.all(stopped.map(({ ended }) => ended))
      }
      await Promise.all(stopped.map(({ name, sandbox }) => repeat(name, sandbox)))
      for (const { name, sandbox } of stopped) {
        await t.test(
          `the ${jobs[name].recipe} recipe leaves the expected result when its process is ${fate} after side effect ${sandboxes.indexOf(sandbox) + 1}`,
          async () => {
            assert.deepEqual(await resultOf(name, sandbox), jobs[name].once)
          },
        )
      }
    })
  }
})
