// PostgresLockProvider: locks in Postgres, over the user's own pool. Each call first takes a lock in memory, its turn. So the
// calls of this process ask Postgres in their order. Without turns, a thousand buyers of one item would take all connections
// of the pool, only to hear that the item is locked.

import { createHash, randomUUID } from 'node:crypto'
import { withDeferredRelease } from '../calls/defer-release'
import { rejectLazyResult } from '../calls/lazy-result'
import { PendingCalls } from '../calls/pending-calls'
import { now, setTimeout } from '../clock'
import { disableTracing } from '../diagnostics'
import { DistributedLock } from '../distributed-lock'
import { IS_DRAINING } from '../engine/close'
import { invalidArgType, invalidArgValue } from '../errors/arguments'
import { isContention, LockContendedError, QuorumUnavailableError, RedlockClosedError } from '../errors/classes'
import { formatAttempts, formatKeys } from '../errors/messages'
import { redactErrorMessage } from '../format'
import { internals } from '../lock'
import { allowedOptions, hasWait, MAX_TTL_MS, parseOptions, parseRequest, sumOfDelays } from '../options/options'
import { MAX_MS, validateCallback, validateInteger, validateKnownOptions, validateObject } from '../options/validate'
import { Redlock } from '../redlock'
import { formatVotes } from '../votes'
import { PostgresLease } from './lease'
import { Transaction } from './transaction'

const OPTION_NAMES = ['pool', 'namespace', 'wait', 'answerTimeout', 'maxTtl', 'maxHold']
const MAX_NAMESPACE_BYTES = 512

/** The name of Postgres in votes. */
const NODE = 'postgres'

/**
 * A statement that waits for a lock ends after this time, and the next one follows at once. CREATE INDEX CONCURRENTLY waits for the
 * snapshot of each statement, and the holder of the lock may wait for the index.
 */
const STATEMENT_MS = 10_000

/** Postgres does not report released locks, so waiting calls ask more often. */
const PAUSES = { retryDelay: 20, retryDelayMax: 250 }

const OF_ACQUIRE = allowedOptions('acquire', true)
const OF_SECTION = allowedOptions('withLock', true)
const OF_CREATE = allowedOptions('createLock', true)

/** @import { PostgresLockProvider as Api } from './index' */
/** @implements {Api} */
export class PostgresLockProvider {
  #settings
  #turns
  #pending = new PendingCalls()

  constructor(options) {
    this.#settings = parseProviderOptions(options)
    const { nodes, native } = this.#settings
    this.#turns = new Redlock({ nodes, maxTtl: MAX_TTL_MS, maxHold: native.maxHold, driftFactor: 0 })
    disableTracing(this)
    disableTracing(this.#turns)
  }

  get maxTtl() {
    return this.#settings.maxTtl
  }

  async acquire(key, ttl, options) {
    return this.#acquire(this.#parse(key, ttl, options, false, OF_ACQUIRE))
  }

  async tryAcquire(key, ttl, options) {
    const request = this.#parse(key, ttl, options, false, OF_ACQUIRE)
    try {
      return await this.#acquire(hasWait(options) ? request : { ...request, wait: 0 })
    } catch (error) {
      if (isContention(error)) return null
      throw error
    }
  }

  async withLock(key, ttl, fn, options) {
    validateCallback(fn)
    const request = this.#parse(key, ttl, options, true, OF_SECTION)
    const { deferRelease, holdForTtl, throwIfLost } = request.callOptions
    if (deferRelease !== undefined)
      return withDeferredRelease((section, callOptions) => this.withLock(key, ttl, section, callOptions), fn, options)
    const lock = await this.#acquire(request)
    let result
    try {
      result = rejectLazyResult(await fn(lock))
    } finally {
      const outcome = await (holdForTtl ? internals.keep(lock) : lock.release())
      if (outcome === 'expired' && !throwIfLost) internals.warnIfUnobserved(lock)
    }
    if (throwIfLost) await internals.mustNotBeLost(lock, result)
    return result
  }

  createLock(resource, options = {}) {
    validateObject('options', options)
    validateKnownOptions('options', options, OF_CREATE)
    const { ttl = this.#settings.defaultTtl, renew = false, ...retry } = options
    const { key } = this.#parse(resource, ttl, { ...retry, renew }, false, OF_ACQUIRE)
    return new DistributedLock(this, key, { ttl, maxTtl: this.#settings.maxTtl, options: { ...retry, renew } })
  }

  async close(options) {
    const closing = this.#turns.close(options) // ends each turn, and with it the lock
    if (this.#turns[IS_DRAINING]) this.#pending.rejectAll((_what, key) => closed(key))
    await closing
  }

  #parse(key, ttl, options, renewDefault, names) {
    const request = parseRequest(this.#settings, key, ttl, options, renewDefault, names)
    const retry = request.retry ?? this.#settings.retry
    const numbers = (request.keys ?? [key]).map((one) => numberOf(this.#settings.namespace, one))
    return { ...request, numbers, retry, wait: retry.wait }
  }

  #acquire(request) {
    if (this.#turns[IS_DRAINING]) throw closed(request.key)
    const deadline = now() + request.wait
    return this.#pending.run(request, async (signal, granted) => {
      const turn = await this.#turn(request, signal)
      let grant = null
      try {
        grant = await this.#askPostgres(request, deadline, signal)
        const term = await this.#turns.acquire(turn.id, request.ttl, { renew: request.renew })
        const { lock } = new PostgresLease(this, this.#settings, request, { ...grant, term, turn })
        if (signal.aborted) await lock.release() // the call has ended at the moment of the grant
        granted()
        return lock
      } catch (error) {
        grant?.transaction.end().catch(() => {}) // close() was called at the moment of the grant
        turn.release()
        throw error
      }
    })
  }

  /** The call keeps its turn as long as its lock. The turn has no maxHold, since the call may wait for long. */
  async #turn({ key, numbers, wait, callOptions: { shared } }, signal) {
    try {
      return await this.#turns.acquire(numbers, MAX_TTL_MS, { wait, signal, shared })
    } catch (error) {
      throw isContention(error) ? contended(key, 1, 'earlier calls of this process have it or want it') : error
    }
  }

  /**
   * Asks until the lock is granted or the wait is over. The pauses grow, and meanwhile the call has no connection. But if others
   * share the key, there may always be some. Then the call waits in Postgres, which lets nobody join them meanwhile.
   */
  async #askPostgres(request, deadline, signal) {
    const { key, retry } = request
    const { pool, answerTimeout } = this.#settings
    let delay = retry.retryDelay
    let retriesLeft = retry.retryCount ?? Infinity
    // The last of a limited number of retries makes up for the time that jitter has taken off the others.
    const lastRetryAt = now() + sumOfDelays(retry.retryCount ?? 0, retry)
    let sharedByOthers = null
    for (let attempts = 1; ; attempts += 1) {
      let fault = null
      try {
        const ms = Math.min(STATEMENT_MS, Math.max(1, Math.ceil(deadline - now())))
        const wait = sharedByOthers && { numbers: sharedByOthers, ms, signal }
        const answer = await Transaction.begin(pool, answerTimeout, request, wait)
        if (answer.transaction !== null) return { transaction: answer.transaction, attempts }
        sharedByOthers = answer.sharedByOthers
      } catch (error) {
        fault = error
      }
      const left = deadline - now()
      const waitsInPostgres = sharedByOthers !== null && fault === null
      if (left <= 0 || signal.aborted || (retriesLeft === 0 && !waitsInPostgres)) {
        throw fault === null ? contended(key, attempts) : unavailable(key, attempts, fault)
      }
      if (waitsInPostgres) continue

      retriesLeft -= 1
      const jittered = delay * (0.5 + Math.random() / 2)
      const pause = Math.min(left, retriesLeft === 0 ? Math.max(jittered, lastRetryAt - now()) : jittered)
      await new Promise((resolve) => {
        setTimeout(resolve, pause)
        signal.onabort = resolve
      })
      delay = Math.min(delay * 2, retry.retryDelayMax)
    }
  }
}

const closed = (key) =>
  new RedlockClosedError(`could not lock ${formatKeys(key)}: this PostgresLockProvider is closed`, {
    key,
  })

function contended(key, attempts, by = 'held by another in Postgres') {
  const text = `could not lock ${formatKeys(key)}: ${by}${formatAttempts(attempts)}`
  return new LockContendedError(text, { key, attempts })
}

function unavailable(key, attempts, cause) {
  const message = redactErrorMessage(cause, String(cause.message))
  const votes = [Object.freeze({ node: NODE, vote: 'faulted', code: codeOf(cause), message })]
  const text = `could not lock ${formatKeys(key)}: Postgres gave no lock${formatAttempts(attempts)} (${formatVotes(votes)})`
  return new QuorumUnavailableError(text, { key, attempts, votes, cause })
}

/** The code of a vote for an error of this package, of Postgres or of the network. */
const CODES = { TIMEOUT: 'TIMEOUT', 57014: 'TIMEOUT', NOT_MASTER: 'NOT_MASTER' }
const codeOf = ({ code }) => CODES[code] ?? (/^28/.test(code) ? 'AUTH' : 'CONNECT')

/**
 * Postgres locks 64-bit numbers. Ours are the start of SHA-256 over namespace and key. Two keys with one number wait
 * for each other, and do no other harm. The length keeps namespace "a" with key "bc" apart from "ab" with "c".
 *
 * @returns {string} decimal and signed, for `bigint`
 */
function numberOf(namespace, key) {
  const hash = createHash('sha256').update(`${Buffer.byteLength(namespace)}:${namespace}${key}`)
  return String(hash.digest().readBigInt64BE(0))
}

function parseProviderOptions(options) {
  const wanted = 'be an object with a pool, like { pool: new Pool() } of the package pg'
  validateObject('options', options, wanted)
  if (typeof options.connect === 'function') throw invalidArgType('options', wanted, options)
  validateKnownOptions('options', options, OPTION_NAMES)
  const { pool, namespace = 'quorlock', answerTimeout = 2000, wait = 6550, ...rest } = options
  const nodes = `memory:postgres ${randomUUID()}`
  const settings = parseOptions({ ...rest, nodes, wait })
  return Object.freeze({
    ...settings,
    retry: { ...settings.retry, ...PAUSES },
    nodes,
    names: [NODE],
    pool: checkPool(pool),
    namespace: checkNamespace(namespace),
    answerTimeout: validateInteger('answerTimeout', answerTimeout, 1, MAX_MS),
  })
}

function checkPool(pool) {
  const wanted = 'be a pool of the package pg, which is yours to install and to end (npm install pg; new Pool())'
  if (typeof pool?.connect !== 'function' || typeof pool.totalCount !== 'number')
    throw invalidArgType('pool', wanted, pool)
  return pool
}

function checkNamespace(namespace) {
  const wanted = `be a string of at most ${MAX_NAMESPACE_BYTES} UTF-8 bytes`
  if (typeof namespace !== 'string') throw invalidArgType('namespace', wanted, namespace)
  if (Buffer.byteLength(namespace) > MAX_NAMESPACE_BYTES) throw invalidArgValue('namespace', wanted, namespace)
  return namespace
}
