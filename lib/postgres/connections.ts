// Shares out the connections of the user's pool among the attempts (attempts.ts).

import type { Pool, PoolClient } from 'pg'
import { endOfTurn, now, systemClock, timeoutError } from '../runtime/clock'
import { FullPoolError, isPoolTimeout } from './errors'
import { Reachability } from './reachability'

/** What an attempt says when it asks for a connection. */
export interface Need {
  readonly answerTimeoutMs: number
  /**
   * Whether the attempt may evict even the only statement that still waits inside Postgres. A call's first and last attempts
   * may. The polls in between may not, or no bid would ever stay in a queue of Postgres for long enough.
   */
  isUrgent(): boolean
  /** Called if the attempt has had its `answerTimeout`, but keeps its place because the connections are merely in use. */
  onDelay?(error: Error): void
}

/** A bid that borrows a connection to wait inside Postgres, or would like to. */
export interface Borrower {
  /** Called when there is room for it to wait. */
  hurry(): void
  /** Called when it has to give up its connection, perhaps repeatedly. */
  evict(): void
}

interface Request {
  readonly need: Need
  readonly startedAt: number
  /** When the pool was asked. Null while the request is in the queue. */
  askedAt: number | null
  isSettled: boolean
  grant(client: PoolClient): void
  fail(error: unknown): void
}

/** For how long a statement that waits for a lock may keep its connection from a call that needs one. */
const EVICT_AFTER_MS = 50

/** A backlog counts as moving for this long after a connection has come back. */
const MOVING_MS = 1000

const connectionsByPool = new WeakMap<Pool, Connections>()

/**
 * The queue for the connections of a pool, which all providers on that pool share.
 *
 * The pool has a queue of its own, but an aborted call cannot leave it, and the pool's `connectionTimeoutMillis` drops
 * calls from it although Postgres is healthy. So we never ask the pool for more connections than it may have, and the
 * other calls wait here, in order.
 *
 * Statements that wait for a lock only borrow what is spare. They leave one connection free, further ones queue until
 * there is room, and they are evicted if others lack a connection. One may wait even on the last connection, or a busy
 * process would never get a busy key.
 */
export class Connections {
  readonly reachability = new Reachability()

  readonly #pool: Pool
  readonly #queue = new Set<Request>()
  /** How many connections the pool has been asked for, and has not provided yet. */
  #askedCount = 0
  /** How many of those it had room for, so that any delay is that of Postgres. */
  #connectingCount = 0
  #inUseCount = 0
  /** The connections in use on which Postgres has replied. */
  readonly #responsive = new Set<PoolClient>()
  #lastReturnAt = -Infinity

  /** Those that wait inside Postgres, in the order in which they began. */
  readonly #waiting = new Set<Borrower>()
  /** Those that have found no room to wait, in order. They poll meanwhile. */
  readonly #candidates = new Set<Borrower>()
  #isWatching = false

  private constructor(pool: Pool) {
    this.#pool = pool
  }

  static of(pool: Pool): Connections {
    return connectionsByPool.getOrInsertComputed(pool, () => new Connections(pool))
  }

  /** Our public type of a pool does not require its options. */
  get size(): number {
    return this.#pool.options?.max ?? Infinity
  }

  /** Whether a connection can be had at once, without taking it from a call or a query. */
  get hasSpare(): boolean {
    return !this.#isFull && this.#queue.size === 0 && this.#spareCount > 0
  }

  get #isFull(): boolean {
    return this.#askedCount + this.#inUseCount >= this.size
  }

  /** How many more connections the pool could provide at once. It is negative if callers are waiting in its queue. */
  get #spareCount(): number {
    const { totalCount, idleCount, waitingCount } = this.#pool
    return this.size - totalCount + idleCount - waitingCount
  }

  // -- Taking a connection

  /**
   * Waits for a connection, which must go back through {@link release}. After `cancel()`, the promise resolves to null.
   *
   * @param adopt is called at once with the connection. The pool has removed its error listener by then, so with a
   * promise, an error could arrive before the caller has added its own.
   */
  take<T>(need: Need, adopt: (client: PoolClient) => T): { promise: Promise<T | null>; cancel(): void } {
    const { promise, resolve, reject } = Promise.withResolvers<T | null>()

    const settle = () => {
      request.isSettled = true
      this.#queue.delete(request)
      cancelTimeout()
    }
    const request: Request = {
      need,
      startedAt: now(),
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
    const cancel = () => {
      settle()
      resolve(null)
    }
    const cancelTimeout = this.#startTimeout(request)

    if (this.#isFull || this.#queue.size > 0) this.#queue.add(request)
    else this.#askPool(request)

    return { promise, cancel }
  }

  onReply(client: PoolClient): void {
    this.#responsive.add(client)
  }

  /** Returns a connection to the pool, which closes it unless it is reusable. */
  release(client: PoolClient, { isReusable }: { isReusable: boolean }): void {
    this.#inUseCount -= 1
    this.#responsive.delete(client)
    if (isReusable) this.#lastReturnAt = now()

    client.release(!isReusable)
    this.#serveQueue()
    this.#hurryCandidate()
  }

  /**
   * A request fails when nothing has happened for one `answerTimeout`. In the queue, it keeps its place for as long as
   * other calls are using connections. That stops if Postgres is dead, because theirs are closed and no new ones arrive.
   *
   * Returns a function that cancels the timeout.
   */
  #startTimeout(request: Request): () => void {
    const { answerTimeoutMs, onDelay } = request.need

    const check = () => {
      if (request.isSettled) return

      const lastProgressAt = request.askedAt ?? (this.#inUseCount > 0 ? now() : this.#lastReturnAt)
      const extraMs = Math.floor(lastProgressAt + answerTimeoutMs - now())
      const error = this.#explainDelay(request)
      if (extraMs <= 0) return request.fail(error)

      cancel = schedule(extraMs)
      onDelay?.(error)
    }
    // As in `withTimeout`, a connection that has arrived while the event loop was blocked still counts.
    const schedule = (ms: number) => systemClock.after(ms, () => endOfTurn().then(check))

    let cancel = schedule(answerTimeoutMs)
    return () => cancel()
  }

  #explainDelay({ startedAt }: Request): Error {
    const waitedMs = now() - startedAt
    return this.#isSilentSince(startedAt) ? timeoutError('no connection', waitedMs) : new FullPoolError(waitedMs)
  }

  /** Whether connections are lacking because Postgres does not reply, and not because others are using them. */
  #isSilentSince(time: number): boolean {
    return this.#connectingCount + this.#inUseCount > 0 && this.#responsive.size === 0 && this.#lastReturnAt < time
  }

  #serveQueue(): void {
    for (const request of this.#queue) {
      if (this.#isFull) return

      this.#queue.delete(request)
      this.#askPool(request)
    }
  }

  #askPool(request: Request): void {
    request.askedAt = now()
    const connecting = Number(this.#spareCount > 0)
    this.#askedCount += 1
    this.#connectingCount += connecting
    const silence = connecting ? this.reachability.onRequest() : null

    const onError = (error: unknown) => {
      this.#askedCount -= 1
      this.#connectingCount -= connecting
      silence?.onFailure()
      if (!request.isSettled) request.fail(isPoolTimeout(error) ? this.#explainDelay(request) : error)

      // A pool that has ended fails at once, so a direct call would recurse once for each request in the queue.
      systemClock.defer(() => this.#serveQueue())
    }
    const onConnect = (client: PoolClient) => {
      this.#askedCount -= 1
      this.#connectingCount -= connecting
      this.#inUseCount += 1
      silence?.onConnect()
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

  // -- Waiting inside Postgres

  /** Returns whether a bid may wait on the connection that it has. If not, it is queued until it does or withdraws. */
  beginWait(borrower: Borrower): boolean {
    const isOvertaking = this.#candidates.size > 0 && !this.#candidates.has(borrower)
    if (isOvertaking || !this.#hasRoomToWait(this.#spareCount)) {
      this.#candidates.add(borrower)
      return false
    }

    this.#waiting.add(borrower)
    this.withdraw(borrower)
    if (!this.#isWatching) this.#watchForShortage()
    return true
  }

  endWait(borrower: Borrower): void {
    this.#waiting.delete(borrower)
    this.#hurryCandidate()
  }

  /** The bid no longer needs room to wait. */
  withdraw(borrower: Borrower): void {
    if (this.#candidates.delete(borrower)) this.#hurryCandidate()
  }

  /** If the size of the pool is unknown, so is what it can spare. */
  #hasRoomToWait(spareCount: number): boolean {
    return this.#waiting.size === 0 ? spareCount >= 0 : spareCount > 0 && spareCount < Infinity
  }

  #hurryCandidate(): void {
    const [first] = this.#candidates
    if (this.#hasRoomToWait(this.#spareCount - 1)) first?.hurry()
  }

  /**
   * Evicts a waiter for each connection that has been lacking for a while. This has to poll, because the pool has no
   * event for a query that joins its queue.
   *
   * @param earlierQueryCount how many were in that queue at the previous check
   */
  #watchForShortage(earlierQueryCount = 0): void {
    const check = () => {
      const queryCount = Math.max(0, -this.#spareCount)
      // `pool.end()` needs all of the connections back.
      if (this.#pool.ending) for (const borrower of this.#waiting) borrower.evict()
      else this.#evictForShortage(Math.min(earlierQueryCount, queryCount))

      this.#watchForShortage(queryCount)
    }

    this.#isWatching = this.#waiting.size > 0
    if (this.#isWatching) systemClock.after(EVICT_AFTER_MS / 2, check, { unref: true })
  }

  /** @param queryCount how many of the application's queries lack a connection */
  #evictForShortage(queryCount: number): void {
    // The latest waiter has the least to lose.
    const borrowers = [...this.#waiting].reverse()

    const dueBefore = now() - EVICT_AFTER_MS
    const isDue = ({ startedAt }: Request) => startedAt < dueBefore
    const due = this.#queue
      .values()
      .filter(isDue)
      .take(borrowers.length + 1)
      .toArray()
    const lackingCount = due.length + queryCount

    // One waiter is spared if only polls lack a connection. It is also spared if more calls are queued than evictions could
    // serve, as long as connections keep coming back: these calls are served anyway, and the waiter would lose its place.
    const isUrgent = queryCount > 0 || this.#queue.values().some((request) => isDue(request) && request.need.isUrgent())
    const isMoving = this.#inUseCount > borrowers.length && now() - this.#lastReturnAt < MOVING_MS
    const keepsLast = !isUrgent || (isMoving && lackingCount > borrowers.length)
    const count = Math.min(lackingCount, Math.max(0, borrowers.length - Number(keepsLast)))

    for (const borrower of borrowers.slice(0, count)) {
      this.#candidates.add(borrower)
      borrower.evict()
    }
  }
}
