// Runs the sale for the web page: it sends the buyers, and reports their progress.

import { setTimeout as sleep } from 'node:timers/promises'
import { Redlock } from 'quorlock'

const SIZES = ['XS', 'S', 'M', 'L', 'XL']
/** How many shirts there are in each size, and how many a restock brings. */
const SHIRTS = 20
const RESTOCKED = 5
const CROWD = 500
/** How many buyers send requests at once. The rest follow later, so that a restarted process gets its share. */
const SERVED = 15

const LOOK = `SELECT id, variant, "left" FROM orders
  WHERE product_id = $1 AND status IN ('reserved', 'paid') ORDER BY created_at, "left" DESC`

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

  /** @param {{ service: object, database: import('pg').Pool, machines: object }} shop */
  static async open({ service, database, machines }) {
    const sale = new Sale()
    sale.#database = database
    sale.#machines = machines
    sale.#client = service.client
    sale.#warehouse = service.env.WAREHOUSE_URL
    sale.#redlock = new Redlock({ nodes: service.env.QUORLOCK_NODES.split(','), maxTtl: 5000 })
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
    const { hasCrowd, waiting } = this.now
    await this.begin({ isLocked })
    if (hasCrowd && waiting > 0) await this.sendCrowd()
  }

  /** Each sale has its own product, so that late orders from the previous sale cannot affect it. */
  async begin({ isLocked }) {
    const product = `shirt-${++this.#number}${isLocked ? '' : '-unlocked'}`
    const first = { method: 'POST', headers: { 'fencing-token': '0' }, body: JSON.stringify({ first: -SHIRTS }) }
    await Promise.all(SIZES.map((size) => fetch(`${this.#warehouse}/${product}/${size}`, first)))
    const counts = { ofEach: SHIRTS, buyers: 0, sold: 0, refused: 0, waiting: 0 }
    const crowd = { hasCrowd: false, isRestocking: false, sentAt: 0, boughtAt: 0, sent: 0 }
    this.now = { product, isLocked, ...counts, ...crowd, soldBy: new Map() }
  }

  /** A sale has only one crowd, so sending another starts a new sale. */
  async sendCrowd() {
    if (this.now.hasCrowd) await this.begin(this.now)
    const sale = this.now
    Object.assign(sale, { hasCrowd: true, buyers: sale.buyers + CROWD, sentAt: Date.now() })
    let coming = CROWD
    const serve = async () => {
      while (coming-- > 0) await this.#buy(sale)
    }
    for (let i = 0; i < SERVED; i++) serve()
  }

  /** Buys a shirt for the visitor, who does not have to wait behind the crowd. */
  async sendOne() {
    const sale = this.now
    sale.buyers++
    this.#buy(sale).then((order) => {
      sale.yours = order
    })
  }

  /** Delivers more shirts of each size during the sale. */
  async restock() {
    const sale = this.now
    if (!sale.isLocked || sale.isRestocking || sale.waiting === 0) return
    sale.isRestocking = true
    sale.ofEach += RESTOCKED
    const change = { variants: SIZES, quantity: RESTOCKED }
    await this.#insist(sale, `inventory/${sale.product}`, change, `until-${sale.ofEach}`)
    Object.assign(sale, { isRestocking: false, sentAt: Date.now() })
  }

  /** Resolves with the order, or null if the size is sold out. */
  async #buy(sale) {
    const number = ++sale.sent
    const order = {
      userId: `buyer-${number}`,
      productId: sale.product,
      variant: SIZES[number % SIZES.length],
      quantity: 1,
    }
    const answer = await this.#insist(sale, 'orders', order, sale.product)
    if (!answer) return null
    const { status, body, application } = answer
    if (status === 409) {
      sale.refused++
      return null
    }
    sale.soldBy.set(application.url, (sale.soldBy.get(application.url) ?? 0) + 1)
    return { size: body.variant, id: body.id }
  }

  /** Retries a request until it gets a final response, or another sale begins. */
  async #insist(sale, path, body, key) {
    while (sale === this.now) {
      const answer = await this.#client.post(`/api/v1/${path}`, body, { 'idempotency-key': key })
      if (answer.status < 300 || answer.body.code === 'SOLD_OUT') return answer
      await sleep(200 + 600 * Math.random())
    }
  }

  /** Resolves with the state that the page displays. */
  async look() {
    const { now: sale } = this
    // Do not await this, because a paused node replies late and the page must keep updating.
    this.#asking ??= this.#askForHolders(sale).then((locks) => {
      this.#locks = locks
      this.#asking = undefined
    })
    const { rows } = await this.#database.query(LOOK, [sale.product])
    const shelf = SIZES.map((size) => {
      const shirts = Array.from({ length: sale.ofEach }, () => [])
      // With the lock, shirts are sold in order. Without it, two buyers may have been sold the same one.
      const sold = rows.filter(({ variant }) => variant === size)
      for (const [i, { id, left }] of sold.entries()) shirts[sale.isLocked ? i : SHIRTS - 1 - left].push(id)
      const yours = shirts.findIndex((ids) => ids.includes(sale.yours?.id))
      return { size, buyers: shirts.map((ids) => ids.length), yours }
    })
    if (rows.length !== sale.sold) sale.boughtAt = Date.now()
    // Derive all counts from one query, so that they are consistent with each other.
    Object.assign(sale, { sold: rows.length, waiting: sale.buyers - rows.length - sale.refused })
    const left = shelf.flatMap(({ buyers }) => buyers).filter((count) => count === 0).length
    const { soldBy, ...shown } = sale
    return {
      sale: { ...shown, left, shelf },
      machines: this.#machines.all.map(({ target, ...machine }) => ({
        ...machine,
        sold: soldBy.get(target.url) ?? 0,
        isBusy: this.#locks.some(({ holders }) => holders.includes(machine.name)),
      })),
      locks: this.#locks,
    }
  }

  async #askForHolders({ product }) {
    const processOf = ({ heldBy }) => {
      return this.#machines.all.find(({ target }) => heldBy.endsWith(`:${target.pid}`))?.name ?? heldBy
    }
    const found = await this.#redlock.listLocks(`lock:*:${product}*`).catch(() => undefined)
    if (!found) return [] // fewer than two lock servers answer
    return SIZES.map((size) => `lock:item:${product}:${size}`).map((key) => {
      const held = found.filter((lock) => lock.key === key && lock.heldBy && lock.nodes > 1)
      return { key, holders: held.map(processOf) }
    })
  }
}
