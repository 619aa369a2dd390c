'use strict'

// The plugin of docs/recipes/vendure.md, in three processes of a real Vendure shop with Postgres and three Redis servers.
// It runs as the page has it, with the default options. Each commit of a payment takes 20 ms longer than usual.

const assert = require('node:assert/strict')
const { execFileSync } = require('node:child_process')
const fs = require('node:fs')
const path = require('node:path')
const { test } = require('node:test')
const { makeWorkspace, readSamples, root } = require('../e2e/docs/samples')
const { Child } = require('../../testbed/child')
const { Cluster } = require('../../testbed/cluster')
const { loadTool } = require('../../testbed/peers')
const { freePort } = require('../../testbed/ports')
const { startPostgres } = require('../../testbed/postgres.mjs')
const { waitFor } = require('../../testbed/wait')

const [{ code: recipe }] = readSamples(['docs/recipes/vendure.md'])

const PROCESSES = 3
/** In each sale, this many buyers double-click "Pay" for a product with this stock. */
const BUYERS = 12
const STOCK = 5
const DEADLINE = 300_000

const SLOW_COMMIT = `
  CREATE FUNCTION dawdle() RETURNS trigger AS 'BEGIN PERFORM pg_sleep(0.02); RETURN NULL; END' LANGUAGE plpgsql;
  CREATE CONSTRAINT TRIGGER slow_commit AFTER INSERT ON payment INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION dawdle()`

class Shop {
  /** The running processes, each with its `port` and `child`. */
  processes = []
  /** The payments that a process has refused at its shutdown, and that were sent again, as the page advises. */
  retries = 0

  static async open(t, plugin) {
    const shop = new Shop()
    shop.postgres = await startPostgres()
    shop.db = new (loadTool('pg').Pool)({ connectionString: shop.postgres.url })
    shop.redis = await Cluster.start(3)
    t.after(() => shop.close())

    shop.folder = compile(plugin)
    shop.chargesFile = path.join(shop.folder, 'charges')
    shop.arrivalsFile = path.join(shop.folder, 'arrivals')
    fs.writeFileSync(shop.chargesFile, '')

    for (let i = 0; i < PROCESSES; i++) await shop.startProcess()
    await shop.db.query(SLOW_COMMIT)
    await shop.#configure()
    return shop
  }

  async close() {
    await Promise.all(this.processes.map(({ child }) => child.stop()))
    await this.db.end()
    await Promise.all([this.postgres.stop(), this.redis.stop()])
  }

  async startProcess() {
    const port = await freePort()
    const { chargesFile, arrivalsFile, folder } = this
    const settings = {
      port,
      databaseUrl: this.postgres.url,
      chargesFile,
      arrivalsFile,
      isFirstStart: this.processes.length === 0,
    }
    const env = { QUORLOCK_NODES: this.redis.urls.join(), VENDURE_DISABLE_TELEMETRY: 'true' }
    const child = new Child(path.join(folder, 'vendure-shop.cjs'), {
      args: [JSON.stringify(settings)],
      cwd: folder,
      env,
    })

    await child.message((message) => message === 'listening', DEADLINE)
    this.processes.push({ port, child })
  }

  /** Stops the oldest process as a deployment does. */
  async stopProcess() {
    const { child } = this.processes.shift()
    child.kill('SIGTERM')
    await child.ended
  }

  /** The codes of the charged orders, once for each charge. */
  get charges() {
    return fs.readFileSync(this.chargesFile, 'utf8').split('\n').slice(0, -1)
  }

  /** The number of requests that the processes have accepted. */
  get arrivals() {
    return fs.statSync(this.arrivalsFile).size
  }

  /** Resolves with the `data` of the only field, the `errors`, and the `token` of the session. */
  async request(api, query, { token, via = 0 } = {}) {
    const { port } = this.processes[via % this.processes.length]
    const headers = { 'content-type': 'application/json', ...(token && { authorization: `Bearer ${token}` }) }
    const body = JSON.stringify({ query })
    const response = await fetch(`http://127.0.0.1:${port}/${api}-api`, { method: 'POST', headers, body })

    const { data, errors = [] } = await response.json()
    return { data: Object.values(data ?? {})[0], errors, token: response.headers.get('vendure-auth-token') }
  }

  async #administer(mutation) {
    this.admin ??= await this.request(
      'admin',
      'mutation { login(username: "superadmin", password: "superadmin") { __typename } }',
    )
    const { data, errors } = await this.request('admin', `mutation { ${mutation} }`, this.admin)
    assert.deepEqual(errors, [])
    return data
  }

  async #configure() {
    const zone = await this.#administer('createZone(input: { name: "World" }) { id }')
    const zones = `defaultTaxZoneId: ${zone.id}, defaultShippingZoneId: ${zone.id}`
    await this.#administer(`updateChannel(input: { id: 1, ${zones} }) { __typename }`)
    await this.#administer('createTaxCategory(input: { name: "Standard" }) { id }')
    await this.#administer(`createPaymentMethod(input: {
      code: "card", enabled: true, handler: { code: "card", arguments: [] }, translations: [{ languageCode: en, name: "Card" }]
    }) { id }`)

    // Each process caches the channel.
    for (let i = 0; i < PROCESSES; i++) {
      await this.startProcess()
      await this.stopProcess()
    }
  }

  /** Resolves with the id of a new product's only variant. */
  async addProduct(name) {
    const product = await this.#administer(`createProduct(input: {
      translations: [{ languageCode: en, name: "${name}", slug: "${name}", description: "" }]
    }) { id }`)
    const [variant] = await this.#administer(`createProductVariants(input: [{
      productId: ${product.id}, sku: "${name}", price: 1000, stockOnHand: ${STOCK}, trackInventory: TRUE,
      translations: [{ languageCode: en, name: "${name}" }]
    }]) { id }`)
    return variant.id
  }

  /** Takes a new buyer to the page with the button "Pay", and resolves with their session's token. */
  async checkOut(variantId) {
    const add = `mutation { addItemToOrder(productVariantId: ${variantId}, quantity: 1) { __typename } }`
    const { token } = await this.request('shop', add)

    const proceed = 'mutation { transitionOrderToState(state: "ArrangingPayment") { __typename } }'
    const { data, errors } = await this.request('shop', proceed, { token })
    assert.deepEqual([data?.__typename, errors], ['Order', []])
    return token
  }

  /** Resolves with the type of the result, or the message of the error. */
  async pay(token, via) {
    const mutation = 'mutation { addPaymentToOrder(input: { method: "card", metadata: {} }) { __typename } }'
    const { data, errors } = await this.request('shop', mutation, { token, via })
    if (errors[0]?.extensions.code !== 'ERR_REDLOCK_CLOSED') return errors[0]?.message ?? data.__typename

    this.retries += 1
    return this.pay(token, via)
  }

  async countSold(variantId) {
    const { rows } = await this.db.query(
      `SELECT count(*)::int FROM order_line JOIN "order" ON "order".id = "orderId"
       WHERE "productVariantId" = $1 AND state = 'PaymentSettled'`,
      [variantId],
    )
    return rows[0].count
  }
}

/** Compiles the plugin as a Vendure project does, and returns that project's folder. */
function compile(plugin) {
  const packages = { '.': ['@types'], 'testbed/packages/vendure': ['@nestjs', '@vendure', 'rxjs'] }
  const { folder, missing } = makeWorkspace(packages)
  assert.deepEqual(missing, [], 'run "npm run setup -- vendure" first')

  fs.writeFileSync(path.join(folder, 'package.json'), '{}')
  fs.writeFileSync(path.join(folder, 'flash-sale.plugin.ts'), plugin)
  fs.copyFileSync(path.join(__dirname, 'fixtures/vendure-shop.cjs'), path.join(folder, 'vendure-shop.cjs'))

  const flags = '--strict --skipLibCheck --module nodenext --experimentalDecorators --emitDecoratorMetadata'.split(' ')
  const tsc = path.join(root, 'node_modules/typescript/bin/tsc')
  execFileSync(process.execPath, [tsc, ...flags, 'flash-sale.plugin.ts'], { cwd: folder, stdio: 'inherit' })
  return folder
}

/** Sells a new product. `disturb` is called once all payments have arrived, and the first has been charged. */
async function holdSale(shop, name, disturb) {
  const variantId = await shop.addProduct(name)
  const tokens = []
  for (let i = 0; i < BUYERS; i++) tokens.push(await shop.checkOut(variantId))

  const earlierCharges = shop.charges.length
  const allArrivals = shop.arrivals + 2 * BUYERS
  const answers = Promise.all(tokens.flatMap((token, i) => [shop.pay(token, i), shop.pay(token, i + 1)]))
  const isUnderWay = () => shop.arrivals >= allArrivals && shop.charges.length > earlierCharges
  await Promise.all([answers, waitFor(isUnderWay, { deadline: DEADLINE }).then(disturb)])

  const charges = shop.charges.slice(earlierCharges)
  const expected = ['Order', 'NoActiveOrderError', 'Sold out']
  return {
    sold: await shop.countSold(variantId),
    charges: charges.length,
    chargedOrders: new Set(charges).size,
    otherAnswers: (await answers).filter((answer) => !expected.includes(answer)),
  }
}

/** Holds a quiet sale, one in which a Redis server is killed, and one for each process that a rollout replaces. */
async function holdSales(t, shop) {
  const sales = { quiet: await holdSale(shop, 'quiet', () => {}) }
  sales.killed = await holdSale(shop, 'killed', () => shop.redis.servers[0].kill())

  for (let i = 1; i <= PROCESSES; i++) {
    sales[`rollout-${i}`] = await holdSale(shop, `rollout-${i}`, () => shop.stopProcess())
    await shop.startProcess()
  }

  for (const [name, sale] of Object.entries(sales)) t.diagnostic(`${name}: ${JSON.stringify(sale)}`)
  t.diagnostic(`${shop.retries} payments were sent again`)
  return Object.values(sales)
}

function assertCorrect(sale) {
  assert.deepEqual(sale, { sold: STOCK, charges: STOCK, chargedOrders: STOCK, otherAnswers: [] })
}

test('a Vendure shop sells exactly its stock and charges each order once, with a killed Redis server and a rollout', async (t) => {
  const shop = await Shop.open(t, recipe)
  for (const sale of await holdSales(t, shop)) assertCorrect(sale)

  await t.test('without a quorum, shoppers see neither keys nor addresses', async () => {
    const token = await shop.checkOut(await shop.addProduct('outage'))
    await shop.redis.servers[1].kill()
    assert.equal(await shop.pay(token, 0), 'This is not available right now. Please try again in a moment.')
  })
})

test('the same shop oversells and charges orders twice without the lock', async (t) => {
  const noLock =
    '((_keys: string[], _ttl: number, fn: (lock: AbortController) => unknown) => fn(new AbortController()))'
  const plugin = recipe.replace('this.redlock.withLock', noLock)
  const sales = await holdSales(t, await Shop.open(t, plugin))

  assert.throws(() => sales.forEach(assertCorrect))
  assert.ok(sales.some(({ sold }) => sold > STOCK))
  assert.ok(sales.some(({ charges, chargedOrders }) => charges > chargedOrders))
})
