import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { PATIENT } from '../../../../helpers/timeouts.js'

/** The test of the samples ends a driver that waits for too long. */
async function until(condition) {
  while (!(await condition())) await sleep(10)
}

/** Starts two applications with the sample's listener, and records the orders and warnings that they log. */
async function startListeners(OrderListener, startApp) {
  const orders = []
  const warnings = []
  const logger = {
    log: (line, context) => context === OrderListener.name && orders.push(line),
    warn: (line) => warnings.push(line),
    error: console.error,
  }
  const start = () => startApp({ providers: [OrderListener] }, { logger })
  return { apps: [await start(), await start()], orders, warnings }
}

export default {
  'src/app.module.ts': async ({ AppModule }, { startApp, load }) => {
    const { PricePoller } = await load('./price-poller.js')
    const first = await startApp(AppModule)
    const leader = first.get(PricePoller)
    await until(() => leader.timer)

    const follower = (await startApp(AppModule)).get(PricePoller)
    await sleep(200)
    assert.equal(follower.timer, undefined)

    await first.close()
    await until(() => follower.timer)
  },

  'src/event-relay.ts': async ({ EventRelay }, { startApp, nodes, require }) => {
    const steps = []
    EventRelay.prototype.publishPendingEvents = async () => {
      steps.push('began')
      await sleep(200)
      steps.push('ended')
    }

    const jobs = require('quorlock/nestjs').RedlockModule.forRoot({ name: 'jobs', nodes: nodes[1], ...PATIENT })
    const app = await startApp({ imports: [jobs], providers: [EventRelay] })
    await until(() => steps.length > 0)
    await app.close()
    assert.equal(steps.at(-1), 'ended')
  },

  'src/search-indexer.ts': async ({ SearchIndexer }, { startApp }) => {
    const steps = []
    SearchIndexer.prototype.indexNextBatch = async function () {
      steps.push({ indexer: this, event: 'began' })
      await sleep(200)
      steps.push({ indexer: this, event: 'ended' })
    }

    const start = async () => (await startApp({ providers: [SearchIndexer] })).get(SearchIndexer)
    const leader = await start()
    await until(() => steps.length > 0)
    const follower = await start()

    // On a slow machine, the follower may not be waiting yet, and the leader is then elected again.
    const findTakeover = () => steps.findIndex(({ indexer }) => indexer === follower)
    await until(() => {
      leader.stepDown()
      return findTakeover() !== -1
    })
    assert.equal(steps[findTakeover() - 1].event, 'ended')
  },

  'src/order-listener.ts': async ({ OrderListener }, { startApp, require }) => {
    const { Client } = require('pg')
    const database = process.env.PGDATABASE
    const [admin, shop] = [new Client({ database: 'postgres' }), new Client()]
    await Promise.all([admin.connect(), shop.connect()])

    const findListeners = async () => {
      const query =
        "SELECT pid FROM pg_stat_activity WHERE datname = $1 AND backend_type = 'client backend' AND pid <> $2"
      return (await admin.query(query, [database, shop.processID])).rows.map(({ pid }) => pid)
    }
    const disconnectListeners = async () => {
      for (const pid of await findListeners()) await admin.query('SELECT pg_terminate_backend($1)', [pid])
    }
    const whileListenersAreFrozen = async (action) => {
      const pids = await findListeners()
      for (const pid of pids) process.kill(pid, 'SIGSTOP')
      await action()
      for (const pid of pids) process.kill(pid, 'SIGCONT')
    }

    const { apps, orders, warnings } = await startListeners(OrderListener, startApp)
    const sendUntilHeard = (order) =>
      until(async () => {
        await shop.query("SELECT pg_notify('orders', $1)", [order])
        return orders.includes(order)
      })
    await sendUntilHeard('at the start')

    await disconnectListeners()
    await sendUntilHeard('after the server has ended the connection')

    // A connection that falls silent emits no event.
    await whileListenersAreFrozen(() => sendUntilHeard('beside a silent connection'))

    await admin.query(`ALTER DATABASE ${database} ALLOW_CONNECTIONS false`)
    await until(async () => {
      await disconnectListeners()
      return warnings.some((line) => line.includes('not currently accepting connections'))
    })

    await admin.query(`ALTER DATABASE ${database} ALLOW_CONNECTIONS true`)
    await sendUntilHeard('after the outage')

    await whileListenersAreFrozen(() => Promise.all(apps.map((app) => app.close())))
    assert.doesNotMatch(warnings.join('\n'), /did not stop/)
    await until(async () => (await findListeners()).length === 0)
  },

  'relay.mjs': async ({ relayEvents }) => {
    const leaders = new Set()
    const campaign = (name) => {
      const stop = new AbortController()
      const ended = relayEvents(() => leaders.add(name), stop.signal)
      return () => {
        stop.abort()
        return ended
      }
    }

    const [stopFirst, stopSecond] = [campaign('first'), campaign('second')]
    await until(() => leaders.size > 0)
    await sleep(200)
    assert.deepEqual([...leaders], ['first'])

    await stopFirst()
    await until(() => leaders.has('second'))
    await stopSecond()
  },
}
