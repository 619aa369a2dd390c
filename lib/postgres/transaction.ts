// The server's side of a lock in Postgres: a transaction that holds advisory locks on one connection of the user's pool.
// source.ts begins it, lease.ts ends it, and sql.ts builds its statements.

import type { Duplex } from 'node:stream'
import type { DatabaseError, PoolClient, QueryConfig, QueryResult } from 'pg'
import { MAX_MS } from '../errors/validate'
import { TIMING } from '../options/timing'
import { withTimeout } from '../runtime/clock'
import { loadNative } from '../runtime/load-native'
import { sharedTimers } from '../runtime/shared-timers'
import type { VoteCode } from '../types'
import type { Connections, Patience, WaitPermit } from './connections'
import {
  type AdvisoryLocks,
  type AttemptRow,
  type BlockingWait,
  buildAttemptSql,
  buildKeepAliveSql,
  buildRefusalSql,
  REPLICA,
  type RefusalRow,
} from './sql'

/** Why an attempt has not got its locks. */
export interface Refusal {
  /** The first lock that was unavailable. */
  readonly id: string
  /** If shared holders have kept an exclusive attempt from that lock, all the locks that they have. */
  readonly sharedIds: readonly string[] | null
  /** Whether a pooler such as PgBouncer stands between this process and Postgres. */
  readonly isPooled: boolean
  /** Whether the attempt could not wait as it was meant to, so that the call has to back off. */
  readonly hasYielded: boolean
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
const WAIT_ENDED = new Set<unknown>(['55P03', '57014'])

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
  #longestTtl: number
  #isSilent = false
  #isReleased = false
  /** Whether a statement is waiting for a lock. */
  #isWaiting = false
  #isInterrupted = false
  #cancelKeepAlive: (() => void) | undefined

  private constructor(connections: Connections, client: PoolClient, answerTimeoutMs: number, ttl: number) {
    this.#connections = connections
    this.#client = client
    this.#answerTimeoutMs = answerTimeoutMs
    this.#longestTtl = ttl

    // Without a listener, an error on the connection would end the process.
    client.on('error', this.#onError)
  }

  /** Waits for a connection. The caller must then either call {@link begin} or {@link abandon}. */
  static connect(connections: Connections, patience: Patience, ttl: number): Promise<Transaction> {
    return connections.take(patience, (client) => new Transaction(connections, client, patience.answerTimeoutMs, ttl))
  }

  /** Returns the connection unused. */
  abandon(): void {
    this.#releaseClient({ isReusable: true })
  }

  /**
   * Makes one attempt to take all of the locks, and resolves to null if it has them. If any is unavailable, it takes
   * none, and gives up the connection.
   *
   * @param canWait false if no attempt will follow. The search for shared holders is then left out, because it takes
   * locks for a moment, which could refuse other calls.
   */
  async begin(locks: AdvisoryLocks, wait: BlockingWait | null, canWait: boolean): Promise<Refusal | null> {
    const evict = wait?.isForReaders ? null : () => this.interruptWait()
    const permit = wait && this.#connections.permitWait(wait.timeoutMs, evict)

    let reply: Reply
    if (wait === null || permit === null) {
      reply = await this.#query(buildAttemptSql(locks, this.#idleTimeoutMs, null, canWait))
    } else {
      const sql = buildAttemptSql(locks, this.#idleTimeoutMs, { ...wait, timeoutMs: permit.timeoutMs }, canWait)
      const replyInTime = await this.#waitForLocks(sql, permit)
      if (replyInTime === null) return { id: wait.ids[0] as string, sharedIds: null, isPooled: false, hasYielded: true }
      reply = replyInTime
    }

    const { refused } = getSelectedRow<AttemptRow>(reply)
    if (refused === null) {
      this.#scheduleKeepAlive()
      return null
    }
    if (refused === REPLICA) {
      // A replica has advisory locks of its own. Drop the connection, since the next one may lead to the primary.
      this.#destroy()
      throw voteError('NOT_MASTER', 'this server is a replica')
    }

    const [id, mode] = refused.split(' ') as [string, 'shared'?]
    const hasYielded = permit === null ? wait !== null : permit.isBrief
    return { id, hasYielded, ...(await this.#endAfterRefusal(mode === 'shared' ? locks.ids : null)) }
  }

  /** Ends a statement that is waiting for a lock, by destroying the connection. The attempt then counts as refused. */
  interruptWait(): void {
    if (!this.#isWaiting) return

    this.#isInterrupted = true
    this.#destroy()
  }

  /** Resolves to null if the wait was interrupted. */
  async #waitForLocks(text: string, permit: WaitPermit): Promise<Reply | null> {
    this.#isWaiting = true
    try {
      // The pool's `query_timeout` is not meant for a statement that waits on purpose, and 0 would not override it.
      const query = { text, query_timeout: MAX_MS }
      const reply = await this.#query(query, Math.min(MAX_MS, this.#answerTimeoutMs + permit.timeoutMs))
      return this.#isInterrupted ? null : reply
    } catch (error) {
      if (this.#isInterrupted || WAIT_ENDED.has((error as DatabaseError).code)) return null
      throw error
    } finally {
      this.#isWaiting = false
      permit.end(this.#isInterrupted)
    }
  }

  /**
   * Ends the transaction, and finds out in the same round trip how the call should wait. An attempt that succeeds thus
   * does not pay for those questions.
   *
   * @param idsToExamine the locks whose shared holders matter, if any
   */
  async #endAfterRefusal(idsToExamine: readonly string[] | null): Promise<Pick<Refusal, 'sharedIds' | 'isPooled'>> {
    const reply = await this.#query(buildRefusalSql(idsToExamine))
    this.#releaseClient({ isReusable: true })

    const { sharers, pid } = getSelectedRow<RefusalRow>(reply)
    return { sharedIds: sharers, isPooled: pid !== this.#client.processID }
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
  get #idleTimeoutMs(): number {
    const neededMs = TIMING.postgresKeepAlive + this.#answerTimeoutMs + this.#longestTtl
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
    const query = { text: buildKeepAliveSql(this.#idleTimeoutMs), query_timeout: MAX_MS }
    const reply = this.#enqueue(query)
    reply.catch(() => this.#destroy())

    try {
      await withTimeout(this.#answerTimeoutMs, reply, 'no answer', sharedTimers)
    } catch (error) {
      this.#isSilent = true
      this.onFault()
      throw error
    }
  }

  /** Releases the locks, and returns the connection to the pool. Destroys it if Postgres does not reply in time. */
  async end(): Promise<void> {
    // Monitoring tools count a ROLLBACK as a failure. COMMIT does not wait for the disk, because nothing was written.
    await this.#query('COMMIT')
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

    // Unlike a shared timer, a promise keeps the holder's async context, in which its listeners learn of a loss.
    const due = new Promise<void>((resolve) => {
      this.#cancelKeepAlive = sharedTimers.after(TIMING.postgresKeepAlive, resolve, { unref: true })
    })
    due.then(sendKeepAlive)
  }

  #query(query: string | QueryConfig, timeoutMs = this.#answerTimeoutMs): Promise<Reply> {
    return withTimeout(timeoutMs, this.#enqueue(query), 'no answer', sharedTimers).catch((error: unknown) => {
      this.#destroy()
      throw error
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
    this.#cancelKeepAlive?.()

    // A broken connection keeps its listener, because it may emit further errors while it closes.
    if (isReusable) this.#client.off('error', this.#onError)
    this.#connections.release(this.#client, { isReusable })

    // With `pipeline: true`, pg would let a running statement finish before it closes the connection.
    if (!isReusable && this.#client.pipeline) this.#client.connection?.stream.destroy()
  }
}

/** Returns the row of the one SELECT among several statements. */
function getSelectedRow<Row>(reply: Reply): Row {
  return (reply as QueryResult[]).find(({ rows }) => rows.length > 0)?.rows[0]
}

function voteError(code: VoteCode, message: string): Error {
  return Object.assign(new Error(message), { code })
}

/** Returns false if there is no way to find out. */
function isClosedByPeer(descriptor: number | undefined): boolean {
  return typeof descriptor === 'number' && loadNative().isPeerClosed(descriptor)
}
