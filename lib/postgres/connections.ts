// Shares out the connections of the user's pool among the calls that need one for an attempt (transaction.ts).

import type { Pool, PoolClient } from 'pg'
import type { Cancellation } from '../runtime/cancellation'
import { endOfTurn, now, systemClock, timeoutError } from '../runtime/clock'
import { LinkedList } from '../runtime/linked-list'
import { sharedTimers } from '../runtime/shared-timers'

/** How long a call is prepared to wait for a connection. */
export interface Patience {
  readonly answerTimeoutMs: number
  /** When the call's `wait` ends. */
  readonly deadline: number
  readonly signal: Cancellation
}

/** The permission for one statement to wait inside Postgres. */
export interface WaitPermit {
  readonly timeoutMs: number
  /** Whether the time was cut short because other calls need a connection. */
  readonly isBrief: boolean
  /** @param isInterrupted whether the connection was closed before the statement had ended */
  end(isInterrupted: boolean): void
}

/** A call that needs a connection. */
interface Request {
  /** When the pool was asked. Null while the request is in the queue. */
  askedAt: number | null
  isSettled: boolean
  grant(client: PoolClient): void
  fail(error: unknown): void
}

/** For how long a statement that waits for a lock may keep its connection from a call that needs one. */
const YIELD_AFTER_MS = 50

/** For how long a statement still counts as waiting after its connection was closed, at most. */
const MAX_LINGER_MS = 1000

const connectionsByPool = new WeakMap<Pool, Connections>()

/**
 * The queue for the connections of a pool, which all providers on that pool share.
 *
 * The pool has a queue of its own, but an aborted call cannot leave it, and the pool's `connectionTimeoutMillis` drops
 * calls from it although Postgres is healthy. So we never ask the pool for more connections than it may have, and the
 * other calls wait here, in order.
 *
 * Statements that wait for a lock only borrow what is spare: they get at most half of the pool, and they are evicted if
 * another call needs their connection. The exception is a writer that waits for readers, since it might starve otherwise.
 */
export class Connections {
  readonly #pool: Pool
  readonly #queue = new LinkedList<Request>()
  /** How many connections the pool has been asked for, and has not provided yet. */
  #askedCount = 0
  #inUseCount = 0
  #lastReturnAt = -Infinity

  /** For each statement that waits for a lock, the function that closes its connection. */
  readonly #evictions = new Set<() => void>()
  /** Counts those statements, and also the interrupted ones that Postgres may still be running. */
  #waitCount = 0
  #isWatching = false

  private constructor(pool: Pool) {
    this.#pool = pool
  }

  static of(pool: Pool): Connections {
    return connectionsByPool.getOrInsertComputed(pool, () => new Connections(pool))
  }

  /** Our public type of a pool does not require its options. */
  get #size(): number {
    return this.#pool.options?.max ?? Infinity
  }

  get #isFull(): boolean {
    return this.#askedCount + this.#inUseCount >= this.#size
  }

  /** How many calls are waiting for a connection, here or among the pool's other users. */
  get #shortage(): number {
    const { waitingCount, idleCount } = this.#pool
    return this.#queue.size + (waitingCount > idleCount ? waitingCount - idleCount : 0)
  }

  /**
   * Waits for a connection, which must go back through {@link release}.
   *
   * @param adopt is called at once with the connection. The pool has removed its error listener by then, so with a
   * promise, an error could arrive before the caller has added its own.
   */
  take<T>(patience: Patience, adopt: (client: PoolClient) => T): Promise<T> {
    const { promise, resolve, reject } = Promise.withResolvers<T>()
    const { signal } = patience

    const settle = () => {
      request.isSettled = true
      if (place !== null) this.#queue.delete(place)
      signal.onabort = null
      cancelTimeout()
    }
    const request: Request = {
      askedAt: null,
      isSettled: false,
      grant: (client) => {
        settle()
        resolve(adopt(client))
      },
      fail: (error) => {
        settle()
        reject(error)
      },
    }
    const cancelTimeout = this.#startTimeout(request, patience)

    const place = this.#isFull || this.#queue.size > 0 ? this.#queue.push(request) : null
    if (place === null) this.#askPool(request)
    else signal.onabort = () => request.fail(signal.reason)

    return promise
  }

  /** Returns a connection to the pool, which closes it unless it is reusable. */
  release(client: PoolClient, { isReusable }: { isReusable: boolean }): void {
    this.#inUseCount -= 1
    if (isReusable) this.#lastReturnAt = now()

    client.release(!isReusable)
    this.#serveQueue()
  }

  /**
   * Lets a statement wait for a lock for up to `timeoutMs`, or returns null if too many are waiting already.
   *
   * @param evict closes the statement's connection. Null if the statement must not give way to other calls.
   */
  permitWait(timeoutMs: number, evict: (() => void) | null): WaitPermit | null {
    const spareCount = this.#size === Infinity ? 0 : this.#size / 2
    if (this.#waitCount >= (evict === null ? this.#size : spareCount)) return null

    // A brief wait ends by itself, which saves its connection.
    const canBeEvicted = evict !== null && timeoutMs > YIELD_AFTER_MS
    const isBrief = canBeEvicted && this.#shortage > 0
    const permittedMs = isBrief ? YIELD_AFTER_MS : timeoutMs
    const endsAt = now() + permittedMs
    const free = () => {
      this.#waitCount -= 1
    }

    this.#waitCount += 1
    if (canBeEvicted && !isBrief) this.#evictions.add(evict)
    if (!this.#isWatching) this.#watchForShortage()

    // Postgres takes a while to notice a closed connection. If the permit were free at once, a stream of aborted calls
    // could pile up such sessions until the server has no connection left.
    const end = (isInterrupted: boolean) => {
      if (evict !== null) this.#evictions.delete(evict)

      const lingerMs = isInterrupted ? Math.min(MAX_LINGER_MS, endsAt - now()) : 0
      if (lingerMs > 0) systemClock.after(Math.ceil(lingerMs), free, { unref: true })
      else free()
    }
    return { timeoutMs: permittedMs, isBrief, end }
  }

  /**
   * Evicts a waiting statement for each connection that is lacking at two checks in a row, beginning with the latest,
   * which has the least to lose. This has to poll, because the pool has no event for a query that joins its queue.
   */
  #watchForShortage(previousShortage = 0): void {
    const check = () => {
      // `pool.end()` needs all of the connections back.
      if (this.#pool.ending) for (const evict of this.#evictions) evict()

      const evictedCount = Math.min(previousShortage, this.#shortage)
      const remainingShortage = this.#shortage - evictedCount
      for (const evict of [...this.#evictions].reverse().slice(0, evictedCount)) evict()

      this.#watchForShortage(remainingShortage)
    }

    this.#isWatching = this.#evictions.size > 0
    if (this.#isWatching) systemClock.after(YIELD_AFTER_MS / 2, check, { unref: true })
  }

  /** Fails the request once its time is up, and returns a function that cancels that. */
  #startTimeout(request: Request, patience: Patience): () => void {
    const startedAt = now()

    const check = () => {
      if (request.isSettled) return

      const extraMs = this.#getExtraTimeMs(request, patience)
      if (extraMs > 0) cancel = schedule(Math.ceil(extraMs))
      else request.fail(timeoutError('the pool had no connection', now() - startedAt))
    }
    // As in `withTimeout`, a connection that has arrived while the event loop was blocked still counts.
    const schedule = (ms: number) => sharedTimers.after(ms, () => endOfTurn().then(check))

    let cancel = schedule(patience.answerTimeoutMs)
    return () => cancel()
  }

  /**
   * Every request gets one `answerTimeout`. Until its call's `wait` ends, it then keeps its place for as long as other
   * calls are using connections. That stops if Postgres is dead, because theirs are closed and no new ones arrive.
   */
  #getExtraTimeMs({ askedAt }: Request, { answerTimeoutMs, deadline }: Patience): number {
    const lastProgressAt = askedAt ?? (this.#inUseCount > 0 ? now() : this.#lastReturnAt)
    return Math.min(deadline, lastProgressAt + answerTimeoutMs) - now()
  }

  #serveQueue(): void {
    for (let head = this.#queue.first; head !== null && !this.#isFull; head = this.#queue.first) {
      this.#queue.delete(head)
      this.#askPool(head.value)
    }
  }

  #askPool(request: Request): void {
    request.askedAt = now()
    this.#askedCount += 1

    const onError = (error: unknown) => {
      this.#askedCount -= 1
      if (!request.isSettled) request.fail(error)

      // A pool that has ended fails at once, so a direct call would recurse once for each request in the queue.
      systemClock.defer(() => this.#serveQueue())
    }
    const onConnect = (client: PoolClient) => {
      this.#askedCount -= 1
      this.#inUseCount += 1
      if (request.isSettled) this.release(client, { isReusable: true })
      else request.grant(client)
    }

    try {
      this.#pool.connect((error, client) => (error ? onError(error) : onConnect(client as PoolClient)))
    } catch (error) {
      // The pool throws if its connection string is invalid.
      onError(error)
    }
  }
}
