// A transaction that holds a lock and does nothing else, on a connection of the user's pool. A proxy that shares connections
// keeps one for each open transaction. In READ COMMITTED, an idle transaction has no snapshot, so nothing in Postgres waits
// for it.

import { clearTimeout, setTimeout, withTimeout } from '../clock'
import { loadNative } from '../load-native'

/** After this statement, Postgres ends the transaction if this process sends nothing for a minute. */
const KEEP_ALIVE = 'SET LOCAL idle_in_transaction_session_timeout = 60000'
const KEEP_ALIVE_MS = 5000

/**
 * Waits for locks that others share, in the same order everywhere. If the client has gone, Postgres from version 14 on notices
 * it, and lets others share the locks again. It has no such setting on Windows.
 */
const waitFor = ({ numbers, ms }) => `
  DO $$ BEGIN
    PERFORM set_config('client_connection_check_interval', '200', true);
  EXCEPTION WHEN OTHERS THEN
  END $$;
  SET LOCAL lock_timeout = ${ms};
  SELECT pg_advisory_xact_lock(k) FROM (SELECT k FROM unnest('{${numbers}}'::bigint[]) AS k ORDER BY k) AS sorted;`

/** The code of Postgres for a `lock_timeout`. */
const LOCK_TIMEOUT = '55P03'

/** An error with the `code` of a vote. */
const fault = (code, message) => Object.assign(new Error(message), { code })

const nothing = () => {}

export class Transaction {
  #client
  #answerTimeout
  #previous = Promise.resolve() // settles when the previous statement has been answered
  #isOver = false
  #timer = null
  #onError = () => this.#break()
  /** Called if the connection breaks. */
  onBroken = nothing

  constructor(client, answerTimeout) {
    this.#client = client
    this.#answerTimeout = answerTimeout
    client.on('error', this.#onError) // without a listener, an error of the connection would end the process
  }

  /**
   * Takes all locks or none. Does not wait for them without `wait`: a statement that waits keeps its connection, and the pool
   * has few.
   *
   * @param {{ numbers: string[], more: { shared: boolean } }} request
   * @param {{ numbers: string, ms: number, signal: AbortSignal } | null} wait for locks that others share
   * @returns {Promise<{ transaction: Transaction | null, sharedByOthers: string | null }>} no transaction if another holds one of
   * the locks; and the numbers of those that others share
   */
  static async begin(pool, answerTimeout, request, wait) {
    const { numbers, callOptions } = request
    const transaction = await Transaction.#connect(pool, answerTimeout)
    const ours = callOptions.shared ? 'pg_try_advisory_xact_lock_shared(k)' : 'pg_try_advisory_xact_lock(k)'
    const text = `
      BEGIN ISOLATION LEVEL READ COMMITTED;
      ${KEEP_ALIVE};
      ${wait === null ? '' : waitFor(wait)}
      SELECT bool_and(holder = 'us') AS locked, string_agg(k::text, ',') FILTER (WHERE holder = 'sharers') AS sharers,
        pg_is_in_recovery() AS replica
      FROM (
        SELECT k, CASE WHEN ${ours} THEN 'us' WHEN pg_try_advisory_xact_lock_shared(k) THEN 'sharers' ELSE 'another' END AS holder
        FROM unnest('{${numbers}}'::bigint[]) AS k
      ) AS tried`
    const results = await (wait === null ? transaction.#query(text) : transaction.#queryWaiting(text, wait))
    if (results === null) return { transaction: null, sharedByOthers: wait.numbers }
    const { locked, sharers, replica } = results.at(-1).rows[0]
    if (replica) {
      // It has advisory locks of its own. The next connection may lead to the primary.
      transaction.#break()
      throw fault('NOT_MASTER', 'this server is a replica')
    }
    if (locked) transaction.#keepAliveLater()
    else await transaction.end()
    return { transaction: locked ? transaction : null, sharedByOthers: callOptions.shared ? null : sharers }
  }

  /** @returns {Promise<any[] | null>} null if the time is over. An abort ends the connection, and with it the statement */
  async #queryWaiting(text, { ms, signal }) {
    signal.onabort = () => this.#break()
    if (signal.aborted) this.#break()
    try {
      return await this.#query(text, this.#answerTimeout + ms)
    } catch (error) {
      if (error.code === LOCK_TIMEOUT) return null
      throw error
    } finally {
      signal.onabort = null
    }
  }

  /** A connection that comes too late goes back at once. */
  static async #connect(pool, answerTimeout) {
    const connected = new Promise((resolve, reject) => {
      // The pool stops listening to the connection before it calls back. A promise would let errors come in between.
      pool.connect((error, client) => (error ? reject(error) : resolve(new Transaction(client, answerTimeout))))
    })
    try {
      return await withTimeout(answerTimeout, connected, 'the pool had no connection')
    } catch (error) {
      connected.then((transaction) => transaction.#leave(true), nothing)
      throw error
    }
  }

  /**
   * Whether the lock is gone. A blocked event loop delays the news of that, so this asks the kernel. Where that is
   * impossible, it gives false.
   */
  get hasEnded() {
    return this.#isOver || askKernel(this.#client.connection?.stream?._handle?.fd)
  }

  /** Rejects if the connection is gone, and with it the lock. */
  keepAlive() {
    return this.#query(KEEP_ALIVE)
  }

  /** After a failover, no packet may tell that the connection is gone. Then this statement finds out. */
  #keepAliveLater() {
    const again = () => this.keepAlive().then(() => this.#keepAliveLater(), nothing)
    this.#timer = setTimeout(again, KEEP_ALIVE_MS).unref()
  }

  /** Nothing was written, so COMMIT waits for no disk. Monitors count a ROLLBACK as a failure. */
  async end() {
    await this.#query('COMMIT')
    this.#leave(true)
  }

  /** After a statement that failed or had no answer, the state is unknown. So the connection ends, and all locks with it. */
  async #query(text, ms = this.#answerTimeout) {
    // pg's own queue of statements is deprecated.
    const answer = this.#previous.then(() => {
      if (this.#isOver) throw fault('CONNECT', 'the connection was ended')
      return this.#client.query(text)
    })
    this.#previous = answer.catch(nothing)
    try {
      return await withTimeout(ms, answer, 'no answer')
    } catch (error) {
      this.#break()
      throw error
    }
  }

  #break() {
    this.#leave(false)
    this.onBroken()
  }

  /** Returns the connection to the pool, which ends it unless it is sound. */
  #leave(isSound) {
    if (this.#isOver) return
    this.#isOver = true
    clearTimeout(this.#timer)
    if (isSound) this.#client.off('error', this.#onError) // else more errors may come while it ends
    this.#client.release(!isSound)
  }
}

/** @param {number | undefined} descriptor Node.js has none on Windows */
function askKernel(descriptor) {
  try {
    return descriptor !== undefined && loadNative().hasEnded(descriptor)
  } catch {
    return false
  }
}
