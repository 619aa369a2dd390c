// Runs the sale for the web page: it sends the buyers, and reports their progress.

import { setTimeout as sleep } from 'node:timers/promises'
import { isDeepStrictEqual } from 'node:util'
import pg from 'pg'
import { QuorumUnavailableError, Redlock } from 'quorlock'
import { Client } from '../../shared/client.mjs'

const SIZES = ['XS', 'S', 'M', 'L', 'XL']
/** How many shirts there are in each size, and how many a restock brings. */
const SHIRTS = 20
const RESTOCKED = 5
const CROWD = 500
/** How many buyers send requests at once. The rest follow later, so that a restarted process gets its share. */
const SERVED = 15

const LOOK = `SELECT user_id AS buyer, variant, status FROM orders
  WHERE product_id = $1 ORDER BY created_at, "left" DESC, id`
const isSold = ({ status }) => status === 'reserved' || status === 'paid'
const isCancelled = ({ status }) => status === 'refunding' || status === 'cancelled'
/** Whether the warehouse may be booking or returning the order's shirt. */
const isUnderWay = ({ status }) => status === 'new' || status === 'refunding'

export class Sale {
  #database
  #machines
  #client
  #redlock
  #warehouse
  #number = 0
  #last = Promise.resolve()
  /** For each lock of the sale, the processes that hold it. */
  #locks = []
  #asking
  /** Errors of work in the background, which `look()` throws. */
  #errors = []
  #fail = (error) => this.#errors.push(error)

  /** @param {{ service: object, machines: object }} shop */
  static async open({ service, machines }) {
    const sale = new Sale()
    sale.#database = new pg.Pool({ connectionString: service.env.DATABASE_URL, max: 4 })
    sale.#database.on('error', sale.#fail)
    sale.#machines = machines
    sale.#client = service.client
    sale.#warehouse = new Client(service.warehouse)
    // With the shop's `maxTtl` and `fencing`, this quarantines a restarted lock server for as long as the shop does.
    sale.#redlock = new Redlock({ nodes: service.env.QUORLOCK_NODES.split(','), maxTtl: 5000, fencing: true })
    await sale.begin({ isLocked: true })
    return sale
  }

  /** Runs the buttons' actions one at a time. */
  press(action) {
    this.#last = this.#last.then(action, action)
    return this.#last
  }

  /** Starts a new sale with or without the lock, and sends the crowd again if it was still buying. */
  async restart({ isLocked }) {
    const { leftInCrowd } = this.now
    await this.begin({ isLocked })
    if (leftInCrowd > 0) await this.sendCrowd()
  }

  /** Each sale has its own product, so that late orders from the previous sale cannot affect it. */
  async begin({ isLocked }) {
    const product = `shirt-${++this.#number}${isLocked ? '' : '-unlocked'}`
    const deliver = (size) => this.#warehouse.post(`/${product}/${size}`, { first: -SHIRTS }, { 'fencing-token': '0' })
    await Promise.all(SIZES.map((size) => insist(() => deliver(size))))
    const counts = { ofEach: SHIRTS, buyers: 0, sold: 0, waiting: 0, leftInCrowd: 0 }
    const crowd = { hasCrowd: false, isRestocking: false, wasRestocked: false, sentAt: 0, boughtAt: 0, sent: 0 }
    this.now = { product, isLocked, ...counts, ...crowd, soldBy: new Map(), answers: new Map() }
  }

  /** A sale has only one crowd, so sending another starts a new sale. */
  async sendCrowd() {
    if (this.now.hasCrowd) await this.begin(this.now)
    const sale = this.now
    Object.assign(sale, { hasCrowd: true, leftInCrowd: CROWD, buyers: sale.buyers + CROWD, sentAt: Date.now() })
    let coming = CROWD
    const serve = async () => {
      while (coming-- > 0) {
        await this.#buy(sale)
        sale.leftInCrowd--
      }
    }
    for (let i = 0; i < SERVED; i++) serve().catch(this.#fail)
  }

  /** Buys a shirt for the visitor, who does not have to wait behind the crowd. */
  async sendOne() {
    const sale = this.now
    sale.buyers++
    this.#buy(sale).then((order) => {
      sale.yours = order
    }, this.#fail)
  }

  /** Delivers more shirts of each size during the sale. */
  async restock() {
    const sale = this.now
    if (!sale.isLocked || sale.isRestocking || sale.waiting === 0) return
    sale.isRestocking = true
    sale.wasRestocked = true
    const ofEach = sale.ofEach + RESTOCKED
    const change = { variants: SIZES, quantity: RESTOCKED }
    await this.#post(sale, `inventory/${sale.product}`, change, `until-${ofEach}`)
    Object.assign(sale, { ofEach, isRestocking: false, sentAt: Date.now() })
  }

  /** Resolves with the order, or null if the size is sold out. */
  async #buy(sale) {
    const number = ++sale.sent
    const buyer = `buyer-${number}`
    const order = { userId: buyer, productId: sale.product, variant: SIZES[number % SIZES.length], quantity: 1 }
    sale.answers.set(buyer, 'none')
    const answer = await this.#post(sale, 'orders', order, sale.product)
    if (!answer) return null
    const { status, body, application } = answer
    sale.answers.set(buyer, status === 409 ? 'refused' : 'bought')
    if (status === 409) return null
    sale.soldBy.set(application.url, (sale.soldBy.get(application.url) ?? 0) + 1)
    return { size: body.variant, buyer }
  }

  /** Resolves with the shop's final response, or with undefined if another sale begins first. */
  #post(sale, path, body, key) {
    const send = () => this.#client.post(`/api/v1/${path}`, body, { 'idempotency-key': key })
    return insist(send, () => sale === this.now)
  }

  /** Resolves with the state that the page displays. It counts in the same way with and without the lock. */
  async look() {
    if (this.#errors.length > 0) throw this.#errors.shift()
    const { now: sale } = this
    // Do not await this, because a paused node replies late and the page must keep updating.
    this.#asking ??= this.#askForHolders(sale)
      .then((locks) => {
        this.#locks = locks
      }, this.#fail)
      .finally(() => {
        this.#asking = undefined
      })

    // Copy the sale before the query, so that the rows include the order of every buyer who has an answer.
    const { soldBy, answers: _, ...shown } = sale
    const answers = [...sale.answers]
    const { rows } = await this.#database.query(LOOK, [sale.product])
    const orders = rows.filter(isSold)
    const owners = new Set(orders.map(({ buyer }) => buyer))
    const cancelled = rows.filter(isCancelled)
    const customers = new Set([...orders, ...cancelled].map(({ buyer }) => buyer))
    const refused = answers.flatMap(([buyer, answer]) => (answer === 'refused' ? buyer : []))
    const waiting = shown.buyers - answers.filter(([buyer, answer]) => answer !== 'none' || customers.has(buyer)).length
    if (orders.length > sale.sold) sale.boughtAt = Date.now()
    Object.assign(sale, { sold: orders.length, waiting })

    // A size can be delivered and sold before the shop confirms the whole restock. This limit is read after the query,
    // so that it covers every delivery from which the rows may have been sold.
    const mostOfEach = sale.ofEach + (sale.isRestocking ? RESTOCKED : 0)
    const shelf = SIZES.map((size) => fillShelf(size, orders, { ...shown, mostOfEach }))
    const shirts = shelf.flatMap(({ buyers }) => buyers)
    const left = shirts.filter((count) => count === 0).length
    // The warehouse and the orders only have to agree while no booking is under way.
    const isSettled = waiting === 0 && !shown.isRestocking && !rows.some(isUnderWay)
    const quarantined = this.#redlock.stats().nodes.filter(({ state }) => state === 'quarantined')
    return {
      sale: {
        ...shown,
        ...{ sold: orders.length, people: owners.size, refused: refused.length, waiting, left, shelf },
        shirts: shirts.length,
        cancelled: cancelled.length,
        yours: cancelled.some(({ buyer }) => buyer === shown.yours?.buyer) ? undefined : shown.yours,
        boughtAt: sale.boughtAt,
        refusedWithOrder: refused.filter((buyer) => owners.has(buyer)).length,
        boughtWithoutOrder: answers.filter(([buyer, answer]) => answer === 'bought' && !customers.has(buyer)).length,
        stock: isSettled && shown.hasCrowd ? await this.#askForStock(sale, rows) : undefined,
      },
      machines: this.#machines.all.map(({ target, ...machine }) => ({
        ...machine,
        sold: soldBy.get(target.url) ?? 0,
        isBusy: this.#locks.some(({ holders }) => holders.includes(machine.name)),
        isQuarantined: quarantined.some(({ name }) => target.url.endsWith(name)),
      })),
      locks: this.#locks,
    }
  }

  /**
   * Resolves with the warehouse's stock of each size. Resolves with undefined while the warehouse is down, and if the
   * orders are no longer these `rows`, because the stock could then not be compared with them.
   */
  async #askForStock({ product }, rows) {
    const { status, body } = await this.#warehouse.get(`/${product}`)
    if (body.code === 'UNREACHABLE') return undefined
    if (status !== 200) throw unexpected({ status, body })

    const later = await this.#database.query(LOOK, [product])
    const outline = (orders) => orders.map((order) => [order.buyer, isSold(order)])
    return isDeepStrictEqual(outline(later.rows), outline(rows)) ? body : undefined
  }

  async #askForHolders({ product }) {
    const processOf = ({ heldBy }) => {
      return this.#machines.all.find(({ target }) => heldBy.endsWith(`:${target.pid}`))?.name ?? heldBy
    }
    try {
      const found = await this.#redlock.listLocks(`lock:*:${product}*`)
      return SIZES.map((size) => `lock:item:${product}:${size}`).map((key) => {
        const held = found.filter((lock) => lock.key === key && lock.heldBy && lock.nodeCount > 1)
        return { key, holders: held.map(processOf) }
      })
    } catch (error) {
      if (error instanceof QuorumUnavailableError) return [] // fewer than two lock servers answer
      throw error
    }
  }
}

/**
 * Gives each order of a size the next shirt. After the last shirt, it starts again with those that are sold already.
 * The shirts of an unconfirmed restock, from `ofEach` up to `mostOfEach`, are on the shelf only if they have been sold.
 */
function fillShelf(size, orders, { ofEach, mostOfEach, yours }) {
  const sold = orders.filter(({ variant }) => variant === size)
  const shirts = Math.min(mostOfEach, Math.max(ofEach, sold.length))
  const buyers = Array.from({ length: shirts }, (_, shirt) => sold.filter((_, i) => i % shirts === shirt).length)
  const position = sold.findIndex(({ buyer }) => buyer === yours?.buyer)
  return { size, sold: sold.length, buyers, yours: position === -1 ? -1 : position % shirts }
}

const unexpected = ({ status, body }) => new Error(`unexpected response ${status}: ${JSON.stringify(body)}`)

/** Repeats a request while the response has `Retry-After` and `isWanted()`. Rejects on any other error but "sold out". */
async function insist(send, isWanted = () => true) {
  while (isWanted()) {
    const answer = await send()
    if (answer.status < 300 || answer.body.code === 'SOLD_OUT') return answer
    if (!(answer.retryAfter > 0)) throw unexpected(answer)
    await sleep(200 + 600 * Math.random())
  }
}
