import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { until } from '../until.mjs'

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
}
