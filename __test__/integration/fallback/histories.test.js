'use strict'

// Two processes that reach no node make random calls, and a fallback grants the locks.

const { describe, test } = require('node:test')
const { check } = require('../../property/model/history')
const { Model } = require('../../property/model/model')
const { inRealTime } = require('../../property/model/backends')
const { FallbackLock, Redlock } = require('../../helpers/quorlock')
const { waitFor } = require('../../../testbed/wait')
const { getUnreachableUrls } = require('./unreachable-nodes')
const { endPool, makePool, PostgresLockProvider, usePostgres } = require('./postgres')
const { PATIENT } = require('../../helpers/timeouts')

const COUNT = process.env.CI ? 10 : 5
const STEPS = 25

const server = usePostgres()

const fallbacks = {
  Postgres: (namespace, pool) => new PostgresLockProvider({ pool, namespace, answerTimeout: 20_000 }),
  'another Redlock': (name) => new Redlock({ nodes: `memory:${name}`, ...PATIENT, restartGuard: false }),
}

async function open(provide, name) {
  const nodes = await getUnreachableUrls()
  const pools = [0, 1].map(() => makePool(server.url, { max: 40 }))
  const clients = pools.map((pool) => new FallbackLock(new Redlock({ nodes }), provide(name, pool)))
  for (const client of clients) await waitFor(() => client.stats().nodes.every(({ state }) => state === 'down'))
  const closed = () => Promise.all(pools.map(endPool))
  return new Model(clients, { ...inRealTime, fencing: false, hasAllOptions: false, isDegraded: true, closed })
}

for (const [what, provide] of Object.entries(fallbacks)) {
  describe(`random histories with ${what}`, { concurrency: 4 }, () => {
    for (let seed = 1; seed <= COUNT; seed += 1) {
      let runs = 0
      const start = () => open(provide, `${what} ${seed} ${++runs}`)
      test(`a random sequence of lock calls matches the reference model when the fallback is ${what} (seed ${seed})`, () =>
        check(seed, start, STEPS))
    }
  })
}
