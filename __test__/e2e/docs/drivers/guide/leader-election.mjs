import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'

/** It gives up before the test of the samples kills the driver, which would leave frozen processes behind. */
async function until(condition) {
  const deadline = AbortSignal.timeout(45_000)
  while (!(await condition())) await sleep(10, null, { signal: deadline })
}

/** Lets the sample's listener publish slowly, and fail for the event `rejected`. */
function observeListeners(OrderListener, startApp) {
  const [begun, published, warnings] = [[], [], []]
  OrderListener.prototype.publish = async (payload) => {
    begun.push(payload)
    await sleep(50)
    if (payload === 'rejected') throw new Error('the broker has rejected it')
    published.push(payload)
  }

  const logger = { log() {}, warn: (line) => warnings.push(line), error: console.error }
  return { start: () => startApp({ providers: [OrderListener] }, { logger }), begun, published, warnings }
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

  'src/event-relay.ts': async ({ EventRelay }, { startApp }) => {
    const steps = []
    EventRelay.prototype.publishPendingEvents = async () => {
      steps.push('began')
      await sleep(200)
      steps.push('ended')
    }

    const app = await startApp({ providers: [EventRelay] })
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
      try {
        await action()
      } finally {
        for (const pid of pids) process.kill(pid, 'SIGCONT')
      }
    }

    const { start, begun, published, warnings } = observeListeners(OrderListener, startApp)
    const insert = "WITH event AS (INSERT INTO order_events (payload) VALUES ($1)) SELECT pg_notify('orders', $1)"
    const send = (order) => shop.query(insert, [order])
    const sendUntilHeard = async (order) => {
      await send(order)
      await until(() => published.includes(order))
      // A backend that is frozen in the middle of a commit would stall all others.
      await until(async () => (await shop.query('SELECT FROM order_events WHERE payload = $1', [order])).rowCount === 0)
    }

    await send('before the first term')
    const deployed = await start()
    await until(() => published.includes('before the first term'))

    const burst = ['a', 'b', 'c', 'd', 'e']
    for (const order of burst) await send(order)
    await until(() => begun.includes('a'))
    await deployed.close()
    assert.deepEqual(published, begun)

    const apps = [await start(), await start()]
    await until(() => published.includes('e'))
    assert.deepEqual(published.slice(1), burst)

    await send('rejected')
    await sendUntilHeard('behind an event that fails')
    const { rowCount } = await shop.query("DELETE FROM order_events WHERE payload = 'rejected'")
    assert.equal(rowCount, 1)
    assert.doesNotMatch(warnings.join('\n'), /is not the leader now/)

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
