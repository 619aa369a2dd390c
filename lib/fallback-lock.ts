// FallbackLock: a Redlock and its fallback, which look like one Redlock. While no quorum of nodes can vote, the fallback grants the
// locks. This is a circuit breaker: meanwhile one call a second asks the nodes first, and a quorum of votes ends the fallback. Only a
// QuorumUnavailableError leads to the fallback. A call that the nodes refused stays refused, and so does one whose wait
// ends before the first connections are made: other processes may well be locking on these nodes.

import { createHash } from 'node:crypto'
import { CombinedSignal, getAbortReason } from './abort-listeners'
import { createBatch } from './calls/batch'
import { withDeferredRelease } from './calls/defer-release'
import { PendingCalls } from './calls/pending-calls'
import { FAKE_CLUSTER, MANUAL_CLOCK } from './clock'
import { channels, disableTracing, traceAcquire, traceWithLock, withoutTracing } from './diagnostics'
import { createLock } from './distributed-lock'
import { ACQUIRE_FAILED, Emitter, emitAcquireFailed } from './emitter'
import { DRAIN, IS_DRAINING } from './engine/close'
import { argError, invalidArgType } from './errors/arguments'
import { isContention, isLockError, isOutage, QuorumUnavailableError } from './errors/classes'
import { closedError, fallbackFailedError, noMajorityError } from './errors/messages'
import { describeValue } from './format'
import { allowedOptions, hasWait, parseRequest } from './options/options'
import { validateAbortSignal, validateCallback, validateObject } from './options/validate'
import { TARGET } from './proxy'
import { CLAIM_TICK, DEFAULT_TTL, Redlock, SETTINGS } from './redlock'
import { countVotes } from './votes'
import { getErrorMessage } from './warnings'

const OF_ACQUIRE = allowedOptions('acquire')
const OF_SECTION = allowedOptions('withLock')

/** Only tests change these times, in milliseconds. */
export const TIMING = {
  /**
   * For how long no quorum could vote before waiting calls go to the fallback. That is enough for a new connection, and short for a
   * waiting customer.
   */
  fallbackAfter: 1000,
  /** While the fallback grants the locks, one call in this time asks the nodes first. */
  askEvery: 1000,
}

/** @import { FallbackLock as Api } from '../index' */
/** @implements {Api<boolean>} */
export class FallbackLock {
  #redlock
  #fallback
  #settings
  #emitter = new Emitter()
  #pending = new PendingCalls() // calls that wait for the fallback
  #outage = new AbortController() // aborted while no quorum can vote
  #cause = null // why the fallback grants the locks; null while the nodes do
  #nextAsk = 0 // when the next call may ask the nodes meanwhile
  #stopCheck = null // while no quorum can vote, before calls go to the fallback

  constructor(redlock, fallback) {
    if (!(redlock instanceof Redlock)) throw invalidArgType('the first argument', 'be a Redlock', redlock)
    this.#redlock = redlock
    this.#settings = redlock[SETTINGS]
    this.#fallback = fallback === 'local' ? inThisProcess(this.#settings) : checkProvider(fallback, redlock.maxTtl)
    for (const event of ['nodeDown', 'nodeUp']) redlock.on(event, () => this.#nodesChanged())
    this.#nodesChanged()
  }

  get maxTtl() {
    return this.#redlock.maxTtl
  }

  acquire(key, ttl, options) {
    return this.#acquire(key, ttl, options, {})
  }

  async tryAcquire(key, ttl, options) {
    try {
      const inTime = hasWait(options) ? options : { ...options, wait: 0 }
      return await this.#acquire(key, ttl, inTime, { isTry: true })
    } catch (error) {
      if (isContention(error)) return null
      throw error
    }
  }

  #acquire(key, ttl, options, callOptions) {
    const answer = this.#serve({ key, ttl, options, callOptions, take: takeLock, fn: (lock) => lock, isStarted: false })
    if (!channels.acquire.hasSubscribers) return answer
    return traceAcquire(this.#redlock, { key, ttl, ...options, callOptions }, answer)
  }

  withLock(key, ttl, fn, options) {
    return this.#withLock(key, ttl, fn, options, false)
  }

  tryWithLock(key, ttl, fn, options) {
    return this.#withLock(key, ttl, fn, options, true)
  }

  async #withLock(key, ttl, fn, options, isTry) {
    validateCallback(fn)
    if (options?.deferRelease !== undefined) {
      this.#parse({ key, ttl, options, take: takeSection })
      return withDeferredRelease((section, others) => this.#withLock(key, ttl, section, others, isTry), fn, options)
    }
    const callOptions = { ...options, isTry }
    const run = (start) =>
      this.#serve({ key, ttl, options, callOptions, take: takeSection, fn: start, isStarted: false })
    return channels.acquire.hasSubscribers
      ? traceWithLock(this.#redlock, { key, ttl, ...callOptions, callOptions }, fn, run)
      : run(fn)
  }

  /** Never falls back, since every process could then be the leader. */
  runAsLeader(key, ttl, fn, options) {
    return this.#redlock.runAsLeader(key, ttl, fn, options)
  }

  batch(key, ttl, fn, options) {
    return createBatch(this.#settings, lock.bind(this), { key, ttl, fn, options })
  }

  createLock(resource, options) {
    return createLock(this.#settings, this, resource, options)
  }

  connect(options) {
    return this.#redlock.connect(options)
  }

  inspectLock(key) {
    return this.#redlock.inspectLock(key)
  }

  isLocked(key, options) {
    return this.#redlock.isLocked(key, options)
  }

  stats() {
    const stats = this.#redlock.stats()
    const held = stats.held + (this.#fallback.stats?.().held ?? 0)
    return { ...stats, held, waiting: stats.waiting + this.#pending.count, degraded: this.#cause !== null }
  }

  heldLocks() {
    return this.#redlock.heldLocks()
  }

  listLocks(pattern) {
    return this.#redlock.listLocks(pattern)
  }

  on(name, listener) {
    this.#emitterOf(name).on(name, listener)
    return this
  }

  once(name, listener) {
    this.#emitterOf(name).once(name, listener)
    return this
  }

  off(name, listener) {
    this.#emitterOf(name).off(name, listener)
    return this
  }

  removeListener(name, listener) {
    return this.off(name, listener)
  }

  #emitterOf(name) {
    return name === 'degraded' || name === ACQUIRE_FAILED ? this.#emitter : this.#redlock
  }

  [DRAIN]() {
    this.#redlock[DRAIN]()
    this.#fallback[DRAIN]?.()
    this.#pending.rejectAll(closedError)
  }

  /** By default it does not wait for holders in a test, whose clock does not move. */
  async close(options = this[MANUAL_CLOCK] ? { timeout: 0 } : {}) {
    this[DRAIN]()
    await Promise.all([this.#redlock.close(options), this.#fallback.close?.(options)])
  }

  get [DEFAULT_TTL]() {
    return this.#settings.defaultTtl
  }

  get [TARGET]() {
    return this.#redlock
  }

  get [MANUAL_CLOCK]() {
    return this.#settings.fakeCluster !== null
  }

  /** The fallback records no ticks of jobs. So this resolves with undefined if too few nodes can vote. */
  async [CLAIM_TICK](key, next, ttl) {
    try {
      return await this.#redlock[CLAIM_TICK](key, next, ttl)
    } catch (error) {
      if (error instanceof QuorumUnavailableError) return undefined
      throw error
    }
  }

  // -- a call

  async #serve(call) {
    const since = this.#settings.clock.now()
    if (call.options !== undefined) validateObject('options', call.options)
    const canFallBack = !(call.options?.limit > 1) || this.#fallback instanceof Redlock
    try {
      if (!canFallBack) return await this.#ask(call, call.options)
      return await (this.#cause === null ? this.#askInTime(call) : this.#askAgain(call, this.#cause))
    } catch (error) {
      if (call.isStarted) throw error // of the user's function
      if (!canFallBack || !isOutage(error)) throw this.#tellRefusal(call, error)
      return this.#useFallback(call, error, since)
    }
  }

  #ask(call, options) {
    const start = (lock) => {
      this.#setCause(null)
      call.isStarted = true
      return call.fn(lock)
    }
    return withoutTracing(() => call.take(this.#redlock, call, options, start))
  }

  /** Asks the nodes until the call's wait ends, or until there has been no quorum for a while. */
  #askInTime(call) {
    const { options } = call
    const outage = this.#outage.signal
    const own = options?.signal
    const signal = own === undefined ? outage : new CombinedSignal(validateAbortSignal('signal', own), outage)
    return this.#ask(call, { ...options, signal })
  }

  /** While the fallback grants the locks, one call a second asks the nodes, in one round. */
  async #askAgain(call, cause) {
    const now = this.#settings.clock.now()
    if (now < this.#nextAsk) throw cause
    this.#nextAsk = now + TIMING.askEvery
    try {
      const result = await this.#ask(call, { ...call.options, wait: 0 })
      if (call.isStarted) return result

      this.#setCause(null) // a quorum named the holder, so the call was skipped
      if (!hasWait(call.options)) return result
    } catch (error) {
      if (call.isStarted || !isContention(error)) throw error
      // This process may have refused the call itself, because it holds the key. That says nothing about the nodes.
      const voted = error.votes.length - countVotes(error.votes, 'faulted')
      if (voted < this.#settings.native.quorum) throw cause
      this.#setCause(null)
    }
    return this.#askInTime(call)
  }

  /** Calls that wait for a holder notice an outage late. So this sends them to the fallback. */
  #nodesChanged() {
    this.#nextAsk = 0
    if (this.#outage.signal.aborted) this.#outage = new AbortController()
    if (this.#nodesAway() === null) {
      this.#stopCheck?.()
      this.#stopCheck = null
      return
    }
    const check = () => {
      this.#stopCheck = null
      const away = this.#nodesAway()
      if (away === null || this.#redlock[IS_DRAINING]) return
      this.#outage.abort(noMajorityError(away, this.#redlock.stats().nodes.length, 'lock'))
    }
    this.#stopCheck ??= this.#settings.clock.after(TIMING.fallbackAfter, check, { unref: true })
  }

  /** The nodes that cannot vote, or null if a quorum can. */
  #nodesAway() {
    const { nodes, quorum } = this.#redlock.stats()
    const away = nodes.filter(({ state }) => state !== 'up' && state !== 'connecting')
    return nodes.length - away.length >= quorum ? null : away
  }

  async #useFallback(call, cause, since) {
    const request = this.#parse(call)
    const { retry, renew, callOptions } = request
    this.#setCause(cause)
    if (this.#redlock[IS_DRAINING]) throw closedError('lock', call.key) // a listener of `degraded` may have closed it
    const left = (retry ?? this.#settings.retry).wait - (this.#settings.clock.now() - since)
    // A call of tryAcquire() has its own `wait` by now, and turns the error into null itself.
    const isSkipped = call.take === takeSection && call.callOptions.isTry
    const wait = isSkipped && !hasWait(call.options) ? 0 : Math.max(0, Math.floor(left))
    // Providers that do not know an option may refuse it, so they get it only if it matters.
    const options = { wait, renew, ...(callOptions.shared && { shared: true }) }
    if (this.#fallback instanceof Redlock)
      Object.assign(options, {
        maxHold: callOptions.maxHold,
        ...(callOptions.limit > 1 && { limit: callOptions.limit }),
      })
    try {
      return await this.#pending.run(request, (signal, leave) => {
        const start = (lock) => {
          if (signal.aborted) throw getAbortReason(signal)
          leave()
          call.isStarted = true
          return call.fn(this.#mark(lock))
        }
        return call.take(this.#fallback, request, { ...options, signal }, start)
      })
    } catch (error) {
      if (call.isStarted) throw error
      if (isSkipped && isContention(error)) return undefined
      throw this.#tellRefusal(call, failed(error, request, cause))
    }
  }

  #parse({ key, ttl, options, take }) {
    const isSection = take === takeSection
    return parseRequest(this.#settings, key, ttl, options, isSection, isSection ? OF_SECTION : OF_ACQUIRE)
  }

  /** The nodes' tokens are positive, so every store refuses this one. */
  #mark(lock) {
    Object.defineProperty(lock, 'degraded', { value: true })
    return this.#settings.native.fencing ? Object.defineProperty(lock, 'fencingToken', { value: -1 }) : lock
  }

  #setCause(cause) {
    const was = this.#cause !== null
    this.#cause = cause
    const degraded = cause !== null
    if (degraded !== was) this.#emitter.emit('degraded', { degraded, cause: cause ?? undefined })
  }

  #tellRefusal({ callOptions }, error) {
    return emitAcquireFailed(this.#emitter, callOptions, error)
  }
}

/** A subclass sees one call, even if this class calls itself. */
const lock = FallbackLock.prototype.withLock

async function takeLock(source, { key, ttl }, options, start) {
  const lock = await source.acquire(key, ttl, options)
  try {
    return start(lock)
  } catch (error) {
    await lock.release() // the call has ended at the moment of the grant
    throw error
  }
}

/** A provider need not have tryWithLock(), so only the requests for the nodes are marked with `isTry`. */
function takeSection(source, { key, ttl, callOptions: { throwIfLost, holdForTtl, isTry } }, options, start) {
  return source[isTry ? 'tryWithLock' : 'withLock'](key, ttl, start, { throwIfLost, holdForTtl, ...options })
}

/** The error of a call that the provider has not served. Its store may be away, in whatever way it says so. */
function failed(error, { key, signal }, cause) {
  const isAnswer = isLockError(error) && !(error instanceof QuorumUnavailableError)
  if (isAnswer || signal?.aborted) return error
  return fallbackFailedError(key, cause, error, getErrorMessage(error) || String(error.code)) // Node.js has errors without a text
}

/**
 * The fallback 'local': an instance like that of the nodes, with one node in the memory of this process. All instances with the same
 * nodes and prefix share that node, even in worker threads. So they exclude each other as on the nodes.
 */
function inThisProcess({ scope, fakeCluster, native: { keyPrefix, maxTtl, maxHold, driftFactor } }) {
  const name = createHash('sha256').update(scope).digest('hex').slice(0, 32)
  const nodes = { nodes: `memory:fallback ${name}`, restartGuard: false, [FAKE_CLUSTER]: fakeCluster?.beside(scope) }
  const local = new Redlock({ ...nodes, keyPrefix, maxTtl, maxHold, driftFactor })
  disableTracing(local)
  return local
}

/** A ttl that the provider would refuse is reported now, and not in the middle of an outage. */
function checkProvider(provider, ttl) {
  if (typeof provider?.acquire !== 'function' || typeof provider.withLock !== 'function') {
    const wanted = "be 'local' or a FallbackProvider (an object with acquire and withLock)"
    throw invalidArgType('the fallback', wanted, provider)
  }
  const { maxTtl = Infinity } = provider
  if (maxTtl >= ttl) return provider
  const got = `one whose own maxTtl is ${describeValue(maxTtl)}`
  throw argError(RangeError, 'ERR_OUT_OF_RANGE', 'the fallback', `take every ttl up to maxTtl (${ttl})`, got)
}
