'use strict'

const assert = require('node:assert/strict')
const { randomUUID } = require('node:crypto')
const { once } = require('node:events')
const fs = require('node:fs')
const { createServer } = require('node:http')
const path = require('node:path')
const { test } = require('node:test')
const { load, open, waitUntil } = require('./built')

/** Stops each order between its reservation and the answer. */
const STOP = `
  CREATE FUNCTION stop() RETURNS trigger LANGUAGE plpgsql AS
    'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN NULL; END';
  CREATE TRIGGER stop BEFORE UPDATE OF status ON orders EXECUTE FUNCTION stop()`
/** Also stops each clean-up between the warehouse's cancellation and the deletion of the order. */
const STOP_CLEAN_UP = 'CREATE TRIGGER stop_clean_up BEFORE DELETE ON orders EXECUTE FUNCTION stop()'
const STOPPED = "FROM pg_locks WHERE locktype = 'advisory' AND NOT granted"

const DECREMENT = '/api/v1/test/inventory/test-decrement'
const SHIRT = { productId: 'shirt', variant: 'M' }

/** Starts the shop with `items` shirts of each variant, or without any. */
async function openShop(t, { items, variants = ['M'], processes = 1, workMs, relay, env }) {
  const { startShop } = await load('flash-sale/warehouse/start.mjs')
  const options = { processes, workMs, env: { NODE_ENV: 'test', PAYMENT_MS: '50', ...relay?.env, ...env } }
  const shop = await open(t, 'flash-sale', (main) => startShop({ main, ...options }))
  if (relay) relay.target = shop.warehouse.url
  if (items) await deliver(shop, items, variants)
  return shop
}

async function deliver({ client }, quantity, variants = ['M']) {
  const headers = { 'idempotency-key': randomUUID() }
  const { status } = await insist(() => client.post('/api/v1/inventory/shirt', { variants, quantity }, headers))
  assert.equal(status, 200)
}

/** Follows Retry-After, and resolves with the final response. */
async function insist(send) {
  const { Journal } = await load('shared/journal.mjs')
  return new Journal().insist(send)
}

/** Like {@link insist}, but does not follow a `STALE_TOKEN`. Other refusals may be caused by a slow machine. */
function insistUnlessStale(send) {
  return insist(async () => {
    const answer = await send()
    return answer.body.code === 'STALE_TOKEN' ? { ...answer, retryAfter: undefined } : answer
  })
}

async function readStock({ client }) {
  return (await insist(() => client.get('/api/v1/inventory/shirt'))).body.stock
}

/**
 * Stands between the shop and the warehouse. While `relay.stalled` is a list, requests wait there as functions that
 * pass them on, even if the shop has given up on them. Freezing the warehouse has that effect only with lucky timing.
 */
async function startRelay(t) {
  const relay = {}
  const server = createServer(async (request, response) => {
    const body = Buffer.concat(await request.toArray())
    if (relay.stalled) await new Promise((passOn) => relay.stalled.push(passOn))
    const headers = { 'fencing-token': request.headers['fencing-token'] }
    const passed = fetch(
      `${relay.target}${request.url}`,
      request.method === 'POST' ? { method: 'POST', headers, body } : {},
    )
    await passed
      .then(async (answer) => response.writeHead(answer.status).end(await answer.text()))
      .catch(() => response.destroy()) // the test has stopped the warehouse
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.after(() => server.close().closeAllConnections())
  return Object.assign(relay, { env: { WAREHOUSE_URL: `http://127.0.0.1:${server.address().port}` } })
}

/** Waits until a statement has run into a trigger of {@link STOP}. */
const waitUntilStopped = ({ sql }) =>
  waitUntil(async () => (await sql(`SELECT ${STOPPED}`)).length > 0, 'a statement is stopped')

/** Kills the process that holds the lock, before its stopped statement has any effect. */
async function killStoppedHolder(shop) {
  const { Client } = await load('shared/client.mjs')
  await waitUntilStopped(shop)
  const running = shop.applications.filter(({ gone }) => !gone.aborted)
  const states = await Promise.all(running.map((one) => new Client(one).get('/api/v1/locks/status')))
  await running[states.findIndex(({ body }) => body.locks.length > 0)].kill()
  await shop.sql(`SELECT pg_terminate_backend(pid, 10000) ${STOPPED}`)
}

function order(client, userId, variant = 'M') {
  return client.post('/api/v1/orders', { ...SHIRT, variant, quantity: 1, userId }, { 'idempotency-key': 'only' })
}

/** Follows Retry-After, and resolves with 'bought' or the code of the final refusal. */
async function buyInsistently(...request) {
  const { status, body } = await insist(() => order(...request))
  return status === 201 ? 'bought' : body.code
}

for (const { orderPath, env, items } of [
  { orderPath: 'withLock', env: { BATCH_ORDERS: 'false' }, items: 10 },
  { orderPath: 'batch', env: {}, items: 100 },
]) {
  test(`the flash sale sells and charges each item once when a process and a Redis node die during a reservation (using ${orderPath})`, async (t) => {
    const shop = await openShop(t, { items, processes: 3, env })
    const { blocker, client, nodes, sql } = shop
    await sql(STOP)
    await blocker.query('SELECT pg_advisory_lock(1)')

    // Buyers may reach the acquire timeout on a slow machine, so they follow Retry-After.
    const buy = (i) => insist(() => order(client, `buyer-${i}`))
    const answers = Promise.all(Array.from({ length: 3 * items }, (_, i) => buy(i)))
    await killStoppedHolder(shop)
    await nodes[0].kill()
    await blocker.end()

    const results = (await answers).map(({ status, body }) => body.code ?? status)
    assert.deepEqual(
      [201, 'SOLD_OUT'].map((one) => results.filter((result) => result === one).length),
      [items, 2 * items],
    )
    await waitUntil(async () => (await sql("SELECT FROM orders WHERE status <> 'paid'")).length === 0, 'the payments')
    assert.deepEqual(await readStock(shop), { M: 0 })
    const payments = 'SELECT count(*)::int, bool_or(refunded) AS refunded FROM payments'
    assert.deepEqual(await sql(payments), [{ count: items, refunded: false }])
  })

  test(`the flash sale sells the last item once when processes are killed during a reservation and during its clean-up (using ${orderPath})`, async (t) => {
    const { Client } = await load('shared/client.mjs')
    const shop = await openShop(t, { items: 1, processes: 3, env })
    const { applications, blocker, client, sql } = shop
    await sql(`${STOP}; ${STOP_CLEAN_UP}`)
    await blocker.query('SELECT pg_advisory_lock(1)')

    const interrupted = order(new Client(applications[0]), 'anna')
    await killStoppedHolder(shop)
    await interrupted
    await killStoppedHolder(shop)
    assert.deepEqual(await readStock(shop), { M: 1 })
    await blocker.end()

    assert.deepEqual(
      [await buyInsistently(client, 'anna'), await buyInsistently(client, 'ben')],
      ['bought', 'SOLD_OUT'],
    )
  })

  test(`the flash sale sells the last item once when the warehouse stalls until the shop times out (using ${orderPath})`, async (t) => {
    // Without tokens, it depends on the order of two writes whether a size is oversold, so try several.
    const variants = ['XXS', 'XS', 'S', 'M', 'L', 'XL', 'XXL']
    const relay = await startRelay(t)
    const { client } = await openShop(t, { items: 1, variants, workMs: 750, relay, env })

    const stalled = []
    relay.stalled = stalled
    const buyTwice = (size) =>
      Promise.all(
        ['anna', 'ben'].map(async (buyer, i) => {
          await waitUntil(() => stalled.length >= i * variants.length, 'the first requests are stalled')
          return buyInsistently(client, `${buyer}-${size}`, size)
        }),
      )
    const sales = Promise.all(variants.map(buyTwice))
    await waitUntil(() => stalled.length >= 2 * variants.length, 'the next holders have sent their requests')
    relay.stalled = undefined
    for (const passOn of stalled) passOn()

    for (const results of await sales) assert.deepEqual(results.sort(), ['SOLD_OUT', 'bought'])
  })

  // These tests break no process and leave no stock behind, so they can share a shop.
  test(`the flash sale's single process handles repeated and overtaken orders (using ${orderPath})`, async (t) => {
    const shop = await openShop(t, { env })
    t.afterEach(() => shop.sql('DROP FUNCTION IF EXISTS stop, interfere CASCADE; DELETE FROM orders'))

    await t.test(
      `in the flash sale, a stale lock holder cannot change an order that a later holder has claimed (using ${orderPath})`,
      async () => {
        await deliver(shop, 1)
        const { blocker, client, sql } = shop
        await sql(`${STOP}; ${STOP_CLEAN_UP}`)

        // Anna's order would be marked as reserved, and Ben's would be deleted because the shirt is sold out.
        for (const [buyer, outcome] of Object.entries({ anna: 'bought', ben: 'SOLD_OUT' })) {
          await blocker.query('SELECT pg_advisory_lock(1)')
          const answer = insistUnlessStale(() => order(client, buyer))
          await waitUntilStopped(shop)
          await sql(`UPDATE orders SET fence = fence + 1 WHERE user_id = '${buyer}'`)
          await blocker.query('SELECT pg_advisory_unlock(1)')

          assert.equal((await answer).body.code, 'STALE_TOKEN')
          assert.equal(await buyInsistently(client, buyer), outcome)
          await waitUntil(
            async () => (await sql("SELECT FROM orders WHERE status <> 'paid'")).length === 0,
            'the payment',
          )
        }
      },
    )

    await t.test(
      `the flash sale answers STALE_TOKEN if another lock holder deletes a new order, and SOLD_OUT if it recreates a sold-out one (using ${orderPath})`,
      async () => {
        const { client, sql } = shop
        const interfere = (when, statement) =>
          sql(`
        CREATE FUNCTION interfere() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN ${statement}; RETURN NULL; END $$;
        CREATE TRIGGER interfere AFTER ${when} ON orders FOR EACH ROW EXECUTE FUNCTION interfere()`)

        await interfere('INSERT', 'DELETE FROM orders WHERE id = NEW.id')
        assert.equal((await insistUnlessStale(() => order(client, 'anna'))).body.code, 'STALE_TOKEN')
        await sql('DROP FUNCTION interfere CASCADE')

        await interfere('DELETE', 'INSERT INTO orders SELECT OLD.*')
        assert.equal(await buyInsistently(client, 'ben', 'L'), 'SOLD_OUT')
      },
    )

    await t.test(
      `the flash sale takes stock once per order, whether the order is sent twice or placed by the test-decrement endpoint (using ${orderPath})`,
      async () => {
        const { client, sql } = shop
        await deliver(shop, 6)
        const buy = (changes) =>
          insist(() =>
            client.post(
              '/api/v1/orders',
              { ...SHIRT, quantity: 1, userId: 'anna', ...changes },
              { 'idempotency-key': 'only' },
            ),
          )
        const [first, repeated] = await Promise.all([buy(), buy()])
        assert.deepEqual([first.status, repeated.status, repeated.body.id], [201, 201, first.body.id])
        for (const other of [{ variant: 'L' }, { quantity: 2 }]) assert.equal((await buy(other)).body.code, 'KEY_USED')

        const decrement = (body) => client.post(DECREMENT, { ...SHIRT, ...body })
        assert.deepEqual((await decrement({ requests: 2 })).body, {
          stockBefore: 5,
          stockAfter: 3,
          successes: 2,
          failures: 0,
        })
        assert.deepEqual((await decrement({ requests: 10 })).body, {
          stockBefore: 3,
          stockAfter: 0,
          successes: 3,
          failures: 7,
        })
        const unknown = await decrement({ variant: 'constructor', requests: 1 })
        assert.deepEqual(unknown.body, { stockBefore: 0, stockAfter: 0, successes: 0, failures: 1 })
        await waitUntil(
          async () => (await sql("SELECT FROM orders WHERE status = 'paid'")).length === 6,
          'the payments',
        )

        for (const invalid of [
          {},
          { requests: 0 },
          { requests: 201 },
          { requests: 1.5 },
          { requests: 1, variant: '../M' },
        ]) {
          assert.equal((await decrement(invalid)).status, 400, JSON.stringify(invalid))
        }
      },
    )
  })
}

test('the flash sale runs in production mode', async (t) => {
  const { applications, client, sql } = await openShop(t, { items: 1, env: { NODE_ENV: 'production' } })

  await t.test(
    'the flash sale logs a failed charge and retries it, even if the order is already an hour old',
    async () => {
      await sql(`
    ALTER TABLE orders ALTER created_at SET DEFAULT now() - interval '1 hour';
    ALTER TABLE payments ADD CONSTRAINT broken CHECK (false)`)

      assert.equal(await buyInsistently(client, 'anna'), 'bought')
      await waitUntil(() => /is settled later: .*"broken"/.test(applications[0].output), 'the failure is logged')

      await sql('ALTER TABLE payments DROP CONSTRAINT broken')
      await waitUntil(
        async () => (await sql("SELECT FROM orders WHERE status = 'reserved'")).length === 0,
        'the payment',
      )
      assert.deepEqual(await sql('SELECT status FROM orders'), [{ status: 'paid' }])
    },
  )

  await t.test("the flash sale's test-decrement endpoint does not exist in production", async () => {
    assert.equal((await client.post(DECREMENT, { ...SHIRT, requests: 1 })).status, 404)
  })
})

test("the code excerpts in the flash sale's README match its source files", () => {
  const read = (file) => fs.readFileSync(path.join(__dirname, '../../../examples/flash-sale', file), 'utf8')
  const unindent = (code) => code.replace(/^ +/gm, '')
  const excerpts = [...read('README.md').matchAll(/```[jt]s\n\/\/ (\S+)\n(.+?)```/gs)]
  assert.equal(excerpts.length, read('README.md').match(/```[jt]s$/gm).length)
  for (const [, file, shown] of excerpts) assert.ok(unindent(read(file)).includes(unindent(shown)), file)
})
