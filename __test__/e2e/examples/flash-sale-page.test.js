'use strict'

// What the flash sale's page says about a real sale, and about faults that are planted in its database and warehouse.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { assertPageIsServed, load, open } = require('./built')
const { visitPage } = require('./page')

/** A whole sale takes much longer than the steps of other tests. */
const visitSale = () => visitPage('flash-sale', { deadlineMs: 300_000 })

test("the flash sale's web page reports the true state of a running sale", async (t) => {
  const { findFault, news } = await load('flash-sale/page/news.js')
  const { api, child, env, page, sql, url } = await open(t, 'flash-sale', visitSale)
  const waitForNews = (expected) =>
    page.waitUntil(() => assert.match(news(page.seen).join(' '), expected) ?? true, 'the page says it')
  const isRed = () => findFault(page.seen.sale) !== undefined
  const EXACT = /^Exactly 100 shirts sold, to 100 people\. The other 400 paid nothing\./

  await t.test("the flash sale's command serves its page", () => assertPageIsServed({ child, url }))

  await t.test(
    "the flash sale's page reports a frozen warehouse, and shows a correct sell-out once the warehouse resumes",
    async () => {
      await page.press('change', { name: 'Warehouse', state: 'frozen' })
      await page.press('buy', { buyers: 500 })
      await waitForNews(/^The warehouse is not running/)
      assert.equal(page.seen.sale.sold, 0)

      await page.press('change', { name: 'Warehouse', state: 'running' })
      await waitForNews(EXACT)
      assert.deepEqual([isRed(), page.failure], [false, undefined])
    },
  )

  // A payment that ends later would undo a planted status.
  await page.waitUntil(
    async () => (await sql("SELECT FROM orders WHERE status <> 'paid'")).length === 0,
    'the payments',
  )
  const { product } = page.seen.sale
  const [first, second] = await sql("SELECT id, user_id FROM orders WHERE variant = 'M' LIMIT 2")
  const update = (change) => sql(`UPDATE orders SET ${change} WHERE id = '${first.id}'`)
  const giveTo = (buyer) => update(`user_id = '${buyer}', idempotency_key = 'planted'`)
  const [{ refused }] = await sql(`
    SELECT 'buyer-' || n AS refused FROM generate_series(1, 500) AS n EXCEPT SELECT user_id FROM orders`)
  const book = async (quantity, id = 'planted') => {
    const headers = { 'fencing-token': String(Number.MAX_SAFE_INTEGER) }
    const response = await fetch(`${env.WAREHOUSE_URL}/${product}/M`, {
      method: 'POST',
      headers,
      body: JSON.stringify({ [id]: quantity }),
    })
    assert.equal(response.status, 200, await response.text())
  }

  for (const { fault, plant, undo, verdict } of [
    {
      fault: 'one shirt too many is sold',
      plant: () =>
        sql(`INSERT INTO orders (user_id, idempotency_key, product_id, variant, quantity, status)
          VALUES ('extra', 'planted', '${product}', 'M', 1, 'paid')`),
      undo: () => sql("DELETE FROM orders WHERE user_id = 'extra'"),
      verdict: /^1 person paid for nothing\. 101 paid for only 100 shirts\./,
    },
    {
      fault: 'a buyer has two orders',
      plant: () => giveTo(second.user_id),
      undo: () => giveTo(first.user_id),
      verdict: /^Somebody has two orders\. 100 shirts were sold to 99 people\./,
    },
    {
      fault: 'a buyer who was refused has paid',
      plant: () => giveTo(refused),
      undo: () => giveTo(first.user_id),
      verdict: /^1 buyer heard "sold out", but paid\./,
    },
    {
      fault: 'a shirt has left the warehouse without an order',
      plant: () => update("status = 'cancelled'"),
      undo: () => update("status = 'paid'"),
      verdict: /^Size \w+ does not add up\. Of 20 shirts, 19 were sold and the warehouse has 0\./,
    },
    {
      fault: 'the warehouse still has a shirt that was sold',
      plant: () => book(-1),
      undo: () => book(0),
      verdict: /^Size M does not add up\. Of 20 shirts, 20 were sold and the warehouse has 1\./,
    },
    {
      fault: 'a shirt is left although buyers were refused',
      plant: () => Promise.all([update("product_id = 'lost'"), book(0, first.id)]),
      undo: () => Promise.all([update(`product_id = '${product}'`), book(1, first.id)]),
      verdict: /^1 shirt is left over\. Yet 400 buyers heard "sold out"\./,
    },
    {
      fault: 'a buyer who has bought has no order',
      plant: () => giveTo('a stranger'),
      undo: () => giveTo(first.user_id),
      verdict: /^1 buyer was promised a shirt\./,
    },
  ]) {
    await t.test(`the flash sale's page shows a failure, even with locking on, if ${fault}`, async () => {
      await plant()
      await waitForNews(verdict)
      assert.equal(isRed(), true)
      await undo()
      await waitForNews(EXACT)
    })
  }

  const cancel = async (condition) => {
    const [{ id }] = await sql(`SELECT id FROM orders WHERE ${condition} LIMIT 1`)
    const isAccepted = async () => {
      const response = await fetch(`${api}/api/v1/orders/${id}/cancel`, { method: 'POST' })
      if (response.ok || response.headers.has('retry-after')) return response.ok
      throw new Error(`the cancellation failed with ${response.status}: ${await response.text()}`)
    }
    await page.waitUntil(isAccepted, 'the order is cancelled')
  }

  await t.test("the flash sale's page shows no failure if an order is cancelled after the crowd has gone", async () => {
    await cancel("variant = 'L'")
    await page.waitUntil(() => page.seen.sale.stock?.L === 1, 'the shirt is back in the warehouse')
    assert.equal(findFault(page.seen.sale), undefined)
    await waitForNews(/^99 shirts sold, to 99 people\. 1 order was cancelled\. The other 400 paid nothing\./)
  })

  await t.test("the flash sale's switch sends nobody once the crowd has gone, even if the visitor waits", async () => {
    const changeShop = (state) =>
      Promise.all([1, 2, 3].map((number) => page.press('change', { name: `Shop process ${number}`, state })))
    await changeShop('frozen')
    try {
      await page.press('buy', { buyers: 1 })
      await page.waitUntil(() => page.seen.sale.waiting === 1, 'the visitor waits')
      await page.press('open', { isLocked: false })
    } finally {
      await changeShop('running')
    }

    await page.waitUntil(() => !page.seen.sale.isLocked, 'the new sale has begun')
    assert.equal(page.seen.sale.buyers, 0)
  })

  await t.test(
    "the flash sale's page shows the shirts of a restock only once they have arrived or are sold",
    async () => {
      const changeQuorum = (state) =>
        Promise.all(['A', 'B'].map((letter) => page.press('change', { name: `Lock server ${letter}`, state })))
      const waitForSale = (condition, what) => page.waitUntil(() => condition(page.seen.sale), what)
      await page.press('open', { isLocked: true })
      await changeQuorum('frozen')
      await page.press('buy', { buyers: 1 })
      await waitForSale(({ waiting }) => waiting === 1, 'the visitor waits')

      const restocked = page.press('restock')
      restocked.catch(() => {}) // it is awaited below
      try {
        await waitForSale(({ isRestocking }) => isRestocking, 'the restock has begun')
        assert.equal(page.seen.sale.left, 100)

        // One size may be delivered and sold before the others, but no more of it than the restock brings.
        for (const [sold, fault] of [
          [25, undefined],
          [26, '1 person paid for nothing.'],
        ]) {
          await sql(`INSERT INTO orders (user_id, idempotency_key, product_id, variant, quantity, status)
          SELECT 'early-' || n, 'planted', '${page.seen.sale.product}', 'XL', 1, 'paid'
            FROM generate_series(1, ${sold}) AS n ON CONFLICT DO NOTHING`)
          await waitForSale((sale) => sale.sold === sold, `${sold} are sold`)
          assert.deepEqual([page.seen.sale.left, findFault(page.seen.sale)?.[0]], [80, fault])
        }
      } finally {
        await sql("DELETE FROM orders WHERE user_id LIKE 'early-%'")
        await changeQuorum('running')
        await restocked
      }
      await waitForSale(
        ({ left, yours }) => left === 124 && yours,
        'the restock has arrived, and the visitor has bought',
      )
    },
  )

  await t.test(
    "the flash sale's page no longer says that the visitor has a shirt once that order is cancelled",
    async () => {
      await waitForNews(/^You have a shirt/)
      await cancel(`product_id = '${page.seen.sale.product}'`)
      await page.waitUntil(() => page.seen.sale.sold === 0, 'the page has seen the cancellation')
      assert.match(news(page.seen).join(' '), /^Send 500 buyers/)
    },
  )

  await t.test(
    "the flash sale's page tells the visitor who waits for lock servers why, until the turn comes",
    async () => {
      const change = (letter, state) => page.press('change', { name: `Lock server ${letter}`, state })
      await page.press('open', { isLocked: true })
      await Promise.all([change('A', 'killed'), change('B', 'killed')])
      await page.press('buy', { buyers: 1 })
      await waitForNews(/^Too few lock servers are running/)

      // The quarantine passes by itself, so this records what the page says instead of polling for it.
      const recording = page.record(news)
      await change('A', 'running')
      await waitForNews(/^You have a shirt/)
      assert.match(recording.join('\n'), /^Lock server A has to wait after its restart/m)

      await change('B', 'running')
    },
  )

  await t.test("the flash sale's switch sends the crowd again, even if it has only just been sent", async () => {
    await page.press('buy', { buyers: 500 })
    await page.press('open', { isLocked: false })
    await page.waitUntil(() => !page.seen.sale.isLocked, 'the new sale has begun')
    assert.equal(page.seen.sale.buyers, 500)
  })

  await t.test("the flash sale's page shows that the shop oversells when locking is off", async () => {
    await page.press('open', { isLocked: false })
    await page.press('buy', { buyers: 500 })
    await page.waitUntil(() => !page.seen.sale.isLocked && page.seen.sale.sold > 100, 'the shop oversells')
    assert.equal(isRed(), true)
    assert.ok(page.seen.sale.shelf.some(({ buyers }) => buyers[0] > 1))
    await page.press('open', { isLocked: true })
  })

  await t.test("the flash sale's page shows and logs the error if a buyer gets an HTTP 500", async () => {
    page.expectFailure(/unexpected response 500/)
    await sql('ALTER TABLE orders ADD CHECK (quantity > 1) NOT VALID')
    await page.press('buy', { buyers: 1 })
    await page.waitUntil(() => /unexpected response 500/.test(page.failure), 'the page shows the error')
    await page.waitUntil(() => /unexpected response 500/.test(child.stderr), 'the error is printed')
  })

  await t.test("the flash sale's page shows and logs the error if the orders cannot be counted", async () => {
    page.expectFailure(/"orders" does not exist/)
    await sql('ALTER TABLE orders RENAME TO gone')
    await page.waitUntil(() => /"orders" does not exist/.test(page.failure), 'the page shows the error')
    await page.waitUntil(() => /"orders" does not exist/.test(child.stderr), 'the error is printed')
  })
})

/** The state of a healthy sale that is under way, in which the named machines have just been frozen or restarted. */
function createState({ frozen = [], restarted = [], holders = [], ...sale }) {
  const kinds = { A: 'server', B: 'server', C: 'server', P: 'process', Q: 'process', W: 'warehouse' }
  const since = Date.now()
  const counts = { ofEach: 20, shirts: 100, sold: 10, people: 10, left: 90, waiting: 490, refusedWithOrder: 0 }
  return {
    sale: { isLocked: true, hasCrowd: true, sentAt: 0, boughtAt: Infinity, ...counts, ...sale },
    machines: Object.entries(kinds).map(([name, kind]) => {
      const state = frozen.includes(name) ? 'frozen' : 'running'
      return { name, kind, since, state, isQuarantined: restarted.includes(name) }
    }),
    locks: [{ holders }],
  }
}

const VISITOR = { hasCrowd: false, waiting: 1 }

for (const [situation, state, expected] of [
  ['all is well', {}, /^The shop processes take turns/],
  ['one lock server is frozen', { frozen: ['A'] }, /^A was frozen\. The sale goes on\./],
  ['nobody has bought since a fault', { frozen: ['A'], boughtAt: 0, sentAt: Infinity }, /^A was frozen\. $/],
  ['nobody has bought for a while', { boughtAt: 0 }, /^The sale pauses/],
  ['two lock servers are frozen', { frozen: ['A', 'B'] }, /^Too few lock servers/],
  ['a restarted lock server is needed', { frozen: ['B'], restarted: ['A'] }, /^A has to wait .* forgotten locks/],
  ['a restarted lock server is not needed', { restarted: ['A'] }, /^The shop processes take turns/],
  ['a turn outlasts the restart of two lock servers', { restarted: ['A', 'B'], holders: ['P'] }, /^The shop processes/],
  ['only the visitor waits for lock servers', { ...VISITOR, frozen: ['A', 'B'] }, /^Too few lock servers/],
  ['only the visitor waits for a process', { ...VISITOR, frozen: ['P', 'Q'] }, /^No shop process is running/],
  ['nobody waits for lock servers', { ...VISITOR, waiting: 0, frozen: ['A', 'B'] }, /^Send 500 buyers/],
  ['all processes are frozen', { frozen: ['P', 'Q'] }, /^No shop process is running/],
  ['a holder is frozen', { frozen: ['P'], holders: ['P'] }, /^A shop process stopped during its turn/],
  ['the stock is sold', { sold: 100, people: 100, left: 0 }, /^All shirts are sold/],
  ['one size is oversold early', { sold: 21, people: 21, left: 80 }, /^1 person paid for nothing/],
  ['the stock has not been counted', { sold: 100, people: 100, left: 0, waiting: 0 }, /being counted/],
  ['a sale without the lock ends', { isLocked: false, sold: 260, left: 0, waiting: 0 }, /^160 people paid for nothing/],
]) {
  test(`the flash sale's page shows the right status message when ${situation}`, async () => {
    const { news } = await load('flash-sale/page/news.js')
    assert.match(news(createState(state)).join(' '), expected)
  })
}
