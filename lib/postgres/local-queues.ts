// Orders the bids of one provider for each key, so that they go to Postgres one at a time, or together if all are
// readers. Otherwise, a thousand buyers of one item would use up the pool, only to learn that the item is locked.
//
// The queues only save connections and keep the order. Postgres alone decides who holds a key, so a bid may be
// *admitted* beside another without harm. That keeps bids for several keys simple: such a bid queues for just one of its
// keys, and once admitted, it never queues again. So bids cannot deadlock here.

/** What the queues need to know of a bid. */
export interface Contender {
  readonly shared: boolean
  readonly isHolding: boolean
  /** Called when no other bid is in its way any more. */
  hurry(): void
  /** Called once after {@link Place.watch}, when a bid ahead has something to report. */
  judge(): void
}

export class KeyQueue<T extends Contender> {
  /** The bids that ask Postgres for the key, or hold it. */
  readonly admitted = new Set<T>()
  /** The others, in the order of their arrival. */
  readonly queued = new Set<T>()
  readonly watchers = new Set<T>()
  /** The latest bid to have been queued. */
  last: T | null = null

  readonly #maxAskers: number

  constructor(maxAskers: number) {
    this.#maxAskers = maxAskers
  }

  get size(): number {
    return this.admitted.size + this.queued.size
  }

  /** Whether as many readers are asking as could get a connection. Further ones would only poll. */
  get isCrowded(): boolean {
    let askerCount = 0
    for (const { isHolding } of this.admitted) askerCount += Number(!isHolding)
    return askerCount >= this.#maxAskers
  }

  hasRoomFor({ shared }: Pick<T, 'shared'>): boolean {
    if (this.admitted.size === 0) return true
    return shared && !this.isCrowded && this.admitted.values().every((bid) => bid.shared)
  }

  admitNext(): void {
    // This runs for each bid that leaves, and finding the first of many takes long after those before it have left.
    if (this.queued.size === 0 || !this.hasRoomFor({ shared: true })) return

    for (const bid of this.queued) {
      if (!this.hasRoomFor(bid)) return

      this.queued.delete(bid)
      this.watchers.delete(bid)
      this.admitted.add(bid)
      bid.hurry()
    }
  }

  announce({ shared, isHolding }: T): void {
    this.admitNext()
    // While the readers of a key are at their cap, a reader's grant gives no queued bid a verdict. Having them all judge
    // their calls after each such grant would take quadratic time.
    if (this.watchers.size === 0 || (shared && isHolding && this.isCrowded)) return

    const watchers = [...this.watchers]
    this.watchers.clear()
    for (const bid of watchers) bid.judge()
  }
}

/** The place of one bid in the queues for its keys. */
export class Place<T extends Contender> {
  /** The id of the lock for which the bid had to queue at first, if any. */
  readonly blockedId: string | null

  readonly #queuesById: Map<string, KeyQueue<T>>
  readonly #maxAskers: number
  readonly #bid: T
  readonly #own = new Map<string, KeyQueue<T>>()

  /**
   * Admits the bid for all of its keys, or else puts it into the longest of the queues that are in its way.
   *
   * @param queuesById shared by all bids of a provider
   * @param maxAskers how many readers may ask for a key at once
   */
  constructor(queuesById: Map<string, KeyQueue<T>>, maxAskers: number, bid: T, ids: readonly string[]) {
    this.#queuesById = queuesById
    this.#maxAskers = maxAskers
    this.#bid = bid

    let longest: [string, KeyQueue<T>] | null = null
    for (const id of ids) {
      const queue = queuesById.get(id)
      if (queue === undefined || (queue.queued.size === 0 && queue.hasRoomFor(bid))) continue
      if (longest === null || queue.size > longest[1].size) longest = [id, queue]
    }

    this.blockedId = longest?.[0] ?? null
    if (longest === null) {
      this.claim(ids)
    } else {
      const [id, queue] = longest
      this.#own.set(id, queue)
      queue.queued.add(bid)
      queue.last = bid
    }
  }

  /** The queue in which the bid waits, or null if it has been admitted. */
  get queue(): KeyQueue<T> | null {
    const queue = this.blockedId === null ? undefined : this.#own.get(this.blockedId)
    return queue?.queued.has(this.#bid) ? queue : null
  }

  /** Whether a new call can join the bid without overtaking another. */
  get isLast(): boolean {
    const { queue } = this
    return queue === null ? this.#own.values().every(({ size }) => size === 1) : queue.last === this.#bid
  }

  /** Makes later bids wait for this one at exactly these keys. With none, the bid leaves the queues. */
  claim(ids: readonly string[]): void {
    for (const id of ids) {
      const queue = this.#queuesById.getOrInsertComputed(id, () => new KeyQueue(this.#maxAskers))
      queue.admitted.add(this.#bid)
      this.#own.set(id, queue)
    }

    if (this.#own.size === ids.length) return
    for (const [id, queue] of this.#own) {
      if (!ids.includes(id)) this.#leave(id, queue)
    }
  }

  /** Has the bid judge its calls again after the next report of a bid ahead. */
  watch(): void {
    this.queue?.watchers.add(this.#bid)
  }

  /** Tells the bids behind this one that it has something to report. */
  announce(): void {
    for (const queue of this.#own.values()) queue.announce(this.#bid)
  }

  #leave(id: string, queue: KeyQueue<T>): void {
    this.#own.delete(id)
    for (const bids of [queue.admitted, queue.queued, queue.watchers]) bids.delete(this.#bid)
    if (queue.last === this.#bid) queue.last = null

    // A bid for several keys that has claimed this one beside its holder may be polling for it.
    if (queue.admitted.size === 1 && this.#bid.isHolding) for (const bid of queue.admitted) bid.hurry()

    if (queue.size === 0) this.#queuesById.delete(id)
    else queue.admitNext()
  }
}
