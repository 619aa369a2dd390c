// The server's side of a lock in Postgres: a transaction that holds advisory locks on one connection of the user's pool.
// attempts.ts begins it, lease.ts ends it, and sql.ts builds its statements.

import type { Duplex } from 'node:stream'
import type { DatabaseError, PoolClient, QueryConfig, QueryResult } from 'pg'
import { MAX_MS } from '../errors/validate'
import { TIMING } from '../options/timing'
import { systemClock, withTimeout } from '../runtime/clock'
import { loadNative } from '../runtime/load-native'
import type { VoteCode } from '../types'
import type { Connections } from './connections'
import { INSUFFICIENT_PRIVILEGE, isServerError, QUERY_CANCELED } from './errors'
import {
  type AdvisoryLocks,
  type BlockingWait,
  BUILD_WAIT_SQL,
  buildAdmitsReadersSql,
  buildKeepAliveSql,
  buildTrySql,
  buildUnlockSql,
  buildWaitSql,
  REPLICA,
  type TryRow,
  type WaitRow,
} from './sql'

/** Why a try has not got its locks. */
export interface Refusal {
  /** The first lock that was unavailable. */
  readonly id: string
  /** Whether a pooler such as PgBouncer stands between this process and Postgres. */
  readonly isBehindPooler: boolean
}

/** The typings of pg lack the process id that the server has announced. A pooler announces one that it has made up. */
type ClientWithProcessId = PoolClient & { processID?: number | null }

/** pg returns an array if the SQL has several statements, although its typings do not say so. */
type Reply = QueryResult | QueryResult[]

/** Node.js does not document the handle of a socket, and has no file descriptor for it on Windows. */
type SocketWithHandle = Duplex & { _handle?: { fd?: number } | null }

/** However short the TTL, a lock outlasts an event loop that is blocked for this long, as it does in Redis. */
const MIN_IDLE_TIMEOUT_MS = 60_000

/** The SQLSTATEs with which a `lock_timeout` can end a statement, if it strikes just as the lock is granted. */
const WAIT_ENDED = new Set<unknown>(['55P03', QUERY_CANCELED])

/** For how long we wait for Postgres to close an interrupted connection. On Windows, it only does so with the statement's end. */
const MAX_CLOSE_MS = 500

const MAX_UNLOCK_TRIES = 10

function noop(): void {}

/**
 * An open transaction that holds advisory locks and does nothing else.
 *
 * The locks belong to a transaction rather than to the session, because a pooling proxy shares server connections
 * between clients, and only reserves one for as long as a transaction is open. The isolation level is READ COMMITTED,
 * in which an idle transaction holds no snapshot, so nothing else in Postgres has to wait for it.
 *
 * If a statement fails or times out, we no longer know the state of the transaction. We then destroy the connection,
 * which releases all of its locks. The exception is a keep-alive that times out: Postgres probably still has the locks,
 * and their holder may be writing. So the transaction only becomes *silent*, and stays open until its lease ends it.
 */
export class Transaction {
  /** Called when the connection falls silent, breaks or is destroyed. */
  onFault: () => void = noop

  readonly #connections: Connections
  readonly #client: ClientWithProcessId
  readonly #answerTimeoutMs: number
  readonly #onError = () => this.#destroy()
  /** Resolves when the latest statement has succeeded or failed. Null if it already has. */
  #lastQuery: Promise<unknown> | null = null
  /** The longest TTL that the locks have had. */
  #longestTtl = 0
  #isSilent = false
  #isReleased = false
  /** Resolves when the connection is gone. Null unless a wait has been interrupted. */
  #closed: Promise<void> | null = null
  #cancelTimer: (() => void) | undefined

  /** Takes over a connection, which it gives back at its {@link end}, or when a statement fails. */
  constructor(connections: Connections, client: PoolClient, answerTimeoutMs: number) {
    this.#connections = connections
    this.#client = client
    this.#answerTimeoutMs = answerTimeoutMs

    // Without a listener, an error on the connection would end the process.
    client.on('error', this.#onError)
  }

  // -- Getting the locks

  /** Begins the transaction, and takes all of the locks or none. Resolves to null if it has them. */
  async tryLocks(locks: AdvisoryLocks, ttl: number): Promise<Refusal | null> {
    this.#longestTtl = ttl
    const sql = buildTrySql(locks, this.#getIdleTimeoutMs(ttl))
    const reply = await (locks.ids.length > 1 ? this.#queryWithSessionLocks(sql, locks) : this.#query(sql))
    if (!this.#isReleased) this.#connections.onReply(this.#client)

    // The application may have told pg to parse integers into something else.
    const row = getLastRow<TryRow>(reply)
    const refused = Number(row.refused)
    if (refused === REPLICA) {
      // A replica has advisory locks of its own. Drop the connection, since the next one may lead to the primary.
      this.#destroy()
      throw voteError('NOT_MASTER', 'this server is a replica')
    }
    if (refused === 0) return null

    return { id: locks.ids[refused - 1] as string, isBehindPooler: Number(row.pid) !== this.#client.processID }
  }

  /** Whether a lock that has refused a writer has only readers, or none any more. */
  async admitsReaders(id: string): Promise<boolean> {
    const reply = await this.#queryWithSessionLocks(buildAdmitsReadersSql(id), { ids: [id], shared: true })
    return getLastRow<{ admits: true | null }>(reply).admits === true
  }

  /**
   * Waits for the locks after a refusal, and resolves to null if it has them all. Otherwise it has none, and resolves to
   * the id of one that was unavailable. The connection may then be gone.
   */
  async waitForLocks(wait: BlockingWait, shared: boolean): Promise<string | null> {
    try {
      // The pool's `query_timeout` is not meant for a statement that waits on purpose, and 0 would not override it.
      const query = { text: buildWaitSql(wait, shared), query_timeout: MAX_MS }
      const reply = await this.#query(query, Math.min(MAX_MS, this.#answerTimeoutMs + wait.totalMs))
      if (this.#closed === null) return getLastRow<WaitRow>(reply).refused
    } catch (error) {
      if (this.#closed === null && !WAIT_ENDED.has((error as DatabaseError).code)) throw error
    }

    await this.#closed
    return wait.ids[0] as string
  }

  /**
   * Ends a wait by closing our side of the connection. We keep it until Postgres has closed its own, because the session
   * counts towards the server's limits until then, and may still be granted the lock.
   */
  interruptWait(): void {
    if (this.#isReleased) return

    this.#closed = new Promise((resolve) => (this.onFault = resolve))
    this.#client.connection?.stream.end()
    this.#cancelTimer = systemClock.after(MAX_CLOSE_MS, this.#onError)
  }

  /** Asks this one question in place of any locking, and gives the connection back. See index-builds.ts. */
  async readBuildWaitMs(): Promise<number | null> {
    const { ms } = getLastRow<{ ms: string | null }>(await this.#query(BUILD_WAIT_SQL))
    this.#releaseClient({ isReusable: true })
    return ms === null ? null : Number(ms)
  }

  // -- Holding them

  /** Whether Postgres would keep the locks for long enough to serve a call with this TTL. */
  covers(ttl: number): boolean {
    return this.#getIdleTimeoutMs(ttl) <= this.#getIdleTimeoutMs(this.#longestTtl)
  }

  /** Whether the locks can pass to a call with this TTL without asking Postgres, since nothing casts doubt on them. */
  canServe(ttl: number): boolean {
    return this.#lastQuery === null && !this.#isSilent && this.covers(ttl) && !this.hasEnded
  }

  /** Begins the periodic keep-alive, in the async context of the holder, in which its listeners learn of a loss. */
  keepOpen(ttl: number): void {
    this.#longestTtl = ttl
    this.#scheduleKeepAlive()
  }

  /**
   * Whether the locks are gone. A blocked event loop delays the socket's events, so this also checks with the kernel,
   * where that is possible.
   */
  get hasEnded(): boolean {
    if (this.#isReleased) return true

    const socket: SocketWithHandle | undefined = this.#client.connection?.stream
    return isClosedByPeer(socket?._handle?.fd)
  }

  /** Whether Postgres has failed to confirm the locks in time. A late reply does not undo that. */
  get isSilent(): boolean {
    return this.#isSilent
  }

  /**
   * For how long Postgres keeps the transaction if this process sends nothing. We only notice a silence when the next
   * keep-alive times out, and the holder has one TTL from then on.
   */
  #getIdleTimeoutMs(ttl: number): number {
    const neededMs = TIMING.postgresKeepAlive + this.#answerTimeoutMs + ttl
    return Math.min(MAX_MS, Math.max(MIN_IDLE_TIMEOUT_MS, neededMs))
  }

  /**
   * Rejects if the connection is gone or silent.
   *
   * @param ttl the new TTL, if the locks are being extended
   */
  async keepAlive(ttl = 0): Promise<void> {
    this.#longestTtl = Math.max(this.#longestTtl, ttl)

    // The pool's `query_timeout` would look like a failure, and with `pipeline: true` it closes the connection.
    const query = { text: buildKeepAliveSql(this.#getIdleTimeoutMs(this.#longestTtl)), query_timeout: MAX_MS }
    const reply = this.#enqueue(query)
    reply.catch(() => this.#destroy())

    try {
      await this.#connections.reachability.watch(withTimeout(this.#answerTimeoutMs, reply, 'no answer'))
    } catch (error) {
      this.#isSilent = true
      this.onFault()
      throw error
    }
  }

  /** Releases the locks, and returns the connection to the pool. Destroys it if Postgres does not reply in time. */
  async end(): Promise<void> {
    // Monitoring tools count a ROLLBACK as a failure. COMMIT does not wait for the disk, because nothing was written.
    await this.#connections.reachability.watch(this.#query('COMMIT'))
    this.#releaseClient({ isReusable: true })
  }

  /** The periodic statement also detects a dead connection, of which there may be no other sign after a failover. */
  #scheduleKeepAlive(): void {
    if (this.#isReleased) return

    const sendKeepAlive = async () => {
      await this.keepAlive().catch(noop)
      // Statements must not pile up behind one that is still unanswered.
      await this.#lastQuery
      this.#scheduleKeepAlive()
    }
    // The transaction may have been handed over, with the timer of its last holder.
    this.#cancelTimer?.()
    this.#cancelTimer = systemClock.after(TIMING.postgresKeepAlive, sendKeepAlive, { unref: true })
  }

  #query(query: string | QueryConfig, timeoutMs = this.#answerTimeoutMs): Promise<Reply> {
    return withTimeout(timeoutMs, this.#enqueue(query), 'no answer').catch((error: unknown) => {
      this.#destroy()
      throw error
    })
  }

  /**
   * Like `#query`, for a statement that takes locks for the session and frees them again. If it fails in between, closing
   * the connection is not enough, because a pooler may only roll back and then give the session to another client.
   */
  async #queryWithSessionLocks(sql: string, locks: AdvisoryLocks): Promise<Reply> {
    try {
      return await withTimeout(this.#answerTimeoutMs, this.#enqueue(sql), 'no answer')
    } catch (error) {
      // Postgres checks the permissions before it runs anything.
      const mayHoldLocks = isServerError(error) && (error as DatabaseError).code !== INSUFFICIENT_PRIVILEGE
      if (mayHoldLocks) await withTimeout(this.#answerTimeoutMs, this.#unlock(locks), 'no answer').catch(noop)
      this.#destroy()
      throw error
    }
  }

  /** Whatever has cancelled the statement before, such as a short `statement_timeout`, may cancel this one too. */
  async #unlock(locks: AdvisoryLocks, triesLeft = MAX_UNLOCK_TRIES): Promise<void> {
    await this.#enqueue(buildUnlockSql(locks)).catch((error: DatabaseError) => {
      return error.code === QUERY_CANCELED && triesLeft > 1 ? this.#unlock(locks, triesLeft - 1) : undefined
    })
  }

  /** We queue the statements ourselves, because pg has deprecated its own queue. */
  #enqueue(query: string | QueryConfig): Promise<Reply> {
    const send = async () => {
      if (this.#isReleased) throw voteError('CONNECT', 'the connection was ended')
      return await this.#client.query(query)
    }
    const onSettled = () => {
      if (this.#lastQuery === settled) this.#lastQuery = null
    }

    const reply = this.#lastQuery?.then(send) ?? send()
    const settled = reply.then(onSettled, onSettled)
    this.#lastQuery = settled
    return reply
  }

  #destroy(): void {
    this.#releaseClient({ isReusable: false })
    this.onFault()
  }

  /** Returns the connection to the pool, which closes it unless it is reusable. */
  #releaseClient({ isReusable }: { isReusable: boolean }): void {
    if (this.#isReleased) return

    this.#isReleased = true
    this.#cancelTimer?.()

    // A broken connection keeps its listener, because it may emit further errors while it closes.
    if (isReusable) this.#client.off('error', this.#onError)
    this.#connections.release(this.#client, { isReusable })

    // With `pipeline: true`, pg would let a running statement finish before it closes the connection.
    if (!isReusable && this.#client.pipeline) this.#client.connection?.stream.destroy()
  }
}

/** Returns the row of the last statement. */
function getLastRow<Row>(reply: Reply): Row {
  return (Array.isArray(reply) ? reply.at(-1) : reply)?.rows[0]
}

function voteError(code: VoteCode, message: string): Error {
  return Object.assign(new Error(message), { code })
}

/** Returns false if there is no way to find out. */
function isClosedByPeer(descriptor: number | undefined): boolean {
  return typeof descriptor === 'number' && loadNative().isPeerClosed(descriptor)
}
