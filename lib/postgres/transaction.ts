// The SQL side of a lock in Postgres: a transaction that holds advisory locks on one connection of the user's pool.
// source.ts begins it, and lease.ts ends it.

import type { Duplex } from 'node:stream'
import type { DatabaseError, Pool, PoolClient, QueryConfig, QueryResult } from 'pg'
import { MAX_MS } from '../errors/validate'
import { TIMING } from '../options/timing'
import { lazyTimers, withTimeout } from '../runtime/clock'
import { loadNative } from '../runtime/load-native'
import type { VoteCode } from '../types'

/** The advisory locks that one call needs. */
export interface AdvisoryLocks {
  /** One signed 64-bit integer for each key, in decimal. */
  readonly ids: readonly string[]
  readonly shared: boolean
  /** For how long the holder may rely on them after each sign of life. */
  readonly ttl: number
}

/** Makes an attempt wait inside Postgres for locks that others hold in shared mode. */
export interface BlockingWait {
  readonly ids: readonly string[]
  readonly timeoutMs: number
  readonly signal: AbortSignal
}

export interface AttemptResult {
  /** Null if someone else holds one of the locks. */
  readonly transaction: Transaction | null
  /**
   * If shared holders have kept an exclusive attempt out, the ids of the locks that the next should wait for. They
   * include those that this one has waited for, or readers would take each back while the call waits for another.
   */
  readonly sharedByOthers: readonly string[] | null
}

/** The one row that the last statement of `buildAttemptSql` returns. */
interface AttemptRow {
  /** The id of the first lock that was unavailable. */
  refused: string | null
  /** If shared holders have that lock, the ids of all that they have. */
  sharers: string[] | null
  replica: boolean
}

/** pg returns an array if the SQL has several statements, although its typings do not say so. */
type Reply = QueryResult | QueryResult[]

/** Node.js does not document the handle of a socket, and has no file descriptor for it on Windows. */
type SocketWithHandle = Duplex & { _handle?: { fd?: number } | null }

/** However short the TTL, a lock outlasts an event loop that is blocked for this long, as it does in Redis. */
const MIN_IDLE_TIMEOUT_MS = 60_000

/** The SQLSTATEs of a statement that has exceeded its `lock_timeout`, or its `statement_timeout`. */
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

  readonly #client: PoolClient
  readonly #answerTimeoutMs: number
  readonly #onError = () => this.#destroy()
  /** Resolves when the latest statement has succeeded or failed. */
  #lastQuery: Promise<unknown> = Promise.resolve()
  /** The longest TTL that the locks have had. */
  #longestTtl: number
  #isSilent = false
  #isReleased = false
  #cancelKeepAlive: (() => void) | undefined

  private constructor(client: PoolClient, answerTimeoutMs: number, ttl: number) {
    this.#client = client
    this.#answerTimeoutMs = answerTimeoutMs
    this.#longestTtl = ttl

    // Without a listener, an error on the connection would end the process.
    client.on('error', this.#onError)
  }

  /**
   * Makes one attempt to take all of the locks, and takes none if any is unavailable. It blocks only if there is a
   * `wait`, because a blocked statement occupies one of the pool's few connections.
   *
   * @param canWait false if no attempt will follow. The search for shared holders is then left out, because it takes
   * locks for a moment, which could refuse other calls.
   */
  static async begin(
    pool: Pool,
    answerTimeoutMs: number,
    locks: AdvisoryLocks,
    wait: BlockingWait | null,
    canWait: boolean,
  ): Promise<AttemptResult> {
    const transaction = await Transaction.#connect(pool, answerTimeoutMs, locks.ttl)
    const sql = buildAttemptSql(locks, transaction.#idleTimeoutMs, wait, canWait)

    let reply: Reply | null
    if (wait === null) {
      reply = await transaction.#query(sql)
    } else {
      reply = await transaction.#queryBlocking(sql, wait)
      if (reply === null) return { transaction: null, sharedByOthers: wait.ids }
    }

    const { rows } = (reply as QueryResult[]).at(-1) as QueryResult
    const { refused, sharers, replica }: AttemptRow = rows[0]
    if (replica) {
      // A replica has advisory locks of its own. Drop the connection, since the next one may lead to the primary.
      transaction.#destroy()
      throw voteError('NOT_MASTER', 'this server is a replica')
    }

    if (refused === null) {
      transaction.#scheduleKeepAlive()
      return { transaction, sharedByOthers: null }
    }

    await transaction.end()
    return { transaction: null, sharedByOthers: sharers && [...new Set([...(wait?.ids ?? []), refused, ...sharers])] }
  }

  static async #connect(pool: Pool, answerTimeoutMs: number, ttl: number): Promise<Transaction> {
    // The pool removes its own error listener before it calls back. We use the callback to add ours synchronously,
    // because with the pool's promise an error could arrive in between.
    const connected = new Promise<Transaction>((resolve, reject) => {
      pool.connect((error, client) => {
        if (error) reject(error)
        else resolve(new Transaction(client as PoolClient, answerTimeoutMs, ttl))
      })
    })

    try {
      return await withTimeout(answerTimeoutMs, connected, 'the pool had no connection', lazyTimers)
    } catch (error) {
      // A connection that arrives after the timeout goes straight back to the pool.
      connected.then((transaction) => transaction.#releaseClient({ isReusable: true }), noop)
      throw error
    }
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
      await withTimeout(this.#answerTimeoutMs, reply, 'no answer', lazyTimers)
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
    this.#cancelKeepAlive = lazyTimers.after(TIMING.postgresKeepAlive, sendKeepAlive, { unref: true })
  }

  /** Resolves to null if the wait times out. An abort destroys the connection, which ends the statement. */
  async #queryBlocking(sql: string, { timeoutMs, signal }: BlockingWait): Promise<Reply | null> {
    signal.onabort = () => this.#destroy()
    if (signal.aborted) this.#destroy()

    try {
      // The pool's `query_timeout` is not meant for a statement that waits on purpose, and 0 would not override it.
      const query = { text: sql, query_timeout: MAX_MS }
      return await this.#query(query, Math.min(MAX_MS, this.#answerTimeoutMs + timeoutMs))
    } catch (error) {
      if (WAIT_ENDED.has((error as DatabaseError).code)) return null
      throw error
    } finally {
      signal.onabort = null
    }
  }

  async #query(query: string | QueryConfig, timeoutMs = this.#answerTimeoutMs): Promise<Reply> {
    try {
      return await withTimeout(timeoutMs, this.#enqueue(query), 'no answer', lazyTimers)
    } catch (error) {
      this.#destroy()
      throw error
    }
  }

  /** We queue the statements ourselves, because pg has deprecated its own queue. */
  #enqueue(query: string | QueryConfig): Promise<Reply> {
    const reply = this.#lastQuery.then(() => {
      if (this.#isReleased) throw voteError('CONNECT', 'the connection was ended')
      return this.#client.query(query)
    })
    this.#lastQuery = reply.catch(noop)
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
    this.#client.release(!isReusable)

    // With `pipeline: true`, pg would let a running statement finish before it closes the connection.
    if (!isReusable && this.#client.pipeline) this.#client.connection?.stream.destroy()
  }
}

/** Builds the statement that makes Postgres end an idle transaction. Sending it again restarts that time. */
function buildKeepAliveSql(idleTimeoutMs: number): string {
  return `SET LOCAL idle_in_transaction_session_timeout = ${idleTimeoutMs}`
}

/**
 * Builds the statements that begin the transaction and try the locks.
 *
 * Every process tries the locks in the same order, and stops at the first refusal. Otherwise, two simultaneous attempts
 * could each get some of them, and both fail.
 */
function buildAttemptSql(
  { ids, shared }: AdvisoryLocks,
  idleTimeoutMs: number,
  wait: BlockingWait | null,
  canWait: boolean,
): string {
  const tryLock = shared ? 'pg_try_advisory_xact_lock_shared' : 'pg_try_advisory_xact_lock'
  const tries = ids.toSorted().map((id) => `WHEN NOT ${tryLock}('${id}'::bigint) THEN '${id}'`)

  return `
      BEGIN ISOLATION LEVEL READ COMMITTED;
      ${buildKeepAliveSql(idleTimeoutMs)};
      ${wait === null ? '' : buildWaitSql(wait)}
      SELECT refused, ${canWait && !shared ? buildSharersSql(ids) : 'NULL'} AS sharers, pg_is_in_recovery() AS replica
      FROM (SELECT CASE ${tries.join(' ')} END AS refused) AS tried`
}

/**
 * Builds the expression that lists the locks with shared holders, if the refused lock is one. A lock has such holders if
 * it is only available in shared mode.
 */
function buildSharersSql(ids: readonly string[]): string {
  return `
        CASE WHEN pg_try_advisory_xact_lock_shared(refused::bigint) THEN ARRAY(
          SELECT k::text FROM unnest('{${ids}}'::bigint[]) AS k
          WHERE CASE WHEN pg_try_advisory_xact_lock(k) THEN false ELSE pg_try_advisory_xact_lock_shared(k) END
        ) END`
}

/**
 * Builds the statements that wait for locks that others share. Every process takes them in the same order, to avoid
 * deadlocks.
 *
 * Both timeouts replace those of the pool or the role. `lock_timeout` alone would start anew for each lock, and
 * `statement_timeout` is reset because it may be too short for the rest of the transaction.
 *
 * `client_connection_check_interval` lets Postgres notice that a waiting client has gone, so that new shared holders
 * are admitted again. The setting is not available before version 14 or on Windows, so its errors are ignored.
 */
function buildWaitSql({ ids, timeoutMs }: BlockingWait): string {
  return `
  DO $$ BEGIN
    PERFORM set_config('client_connection_check_interval', '200', true);
  EXCEPTION WHEN OTHERS THEN
  END $$;
  SET LOCAL lock_timeout = ${timeoutMs};
  SET LOCAL statement_timeout = ${timeoutMs};
  SELECT pg_advisory_xact_lock(k) FROM (SELECT k FROM unnest('{${ids}}'::bigint[]) AS k ORDER BY k) AS sorted;
  SET LOCAL statement_timeout TO DEFAULT;`
}

function voteError(code: VoteCode, message: string): Error {
  return Object.assign(new Error(message), { code })
}

/** Returns false if there is no way to find out. */
function isClosedByPeer(descriptor: number | undefined): boolean {
  return typeof descriptor === 'number' && loadNative().isPeerClosed(descriptor)
}
