// The public class. It checks the arguments, and passes the call to the client. Methods that return promises never throw.

import { getAbortReason, listenForAbort, stopListeningForAbort } from './abort-listeners'
import { isLocked } from './admin/is-locked'
import { listLocks } from './admin/scan'
import { createBatch } from './calls/batch'
import { withDeferredRelease } from './calls/defer-release'
import { campaign } from './calls/leader-election'
import { PendingCalls } from './calls/pending-calls'
import { runOrSkip } from './calls/try-with-lock'
import { runWithLock } from './calls/with-lock'
import { channels, traceAcquire, withoutTracing } from './diagnostics'
import { createLock } from './distributed-lock'
import { Emitter } from './emitter'
import { Client } from './engine/client'
import {
  closeClient,
  DEFAULT_CLOSE_TIMEOUT_MS,
  DRAIN,
  disconnect,
  drainClient,
  IS_DRAINING,
  watchExit,
} from './engine/close'
import { decodeStats, toClosedStats } from './engine/decode'
import { isContention } from './errors/classes'
import { closedError } from './errors/messages'
import { TICK_INFIX } from './key-layout'
import { nodesFromEnv } from './options/env'
import { validateKey } from './options/keys'
import {
  allowedOptions,
  DEFAULT_CALL_OPTIONS,
  hasWait,
  MAX_LIMIT,
  MAX_TTL_MS,
  parseOptions,
  parseRequest,
} from './options/options'
import {
  MAX_MS,
  validateAbortSignal,
  validateCallback,
  validateFunction,
  validateInteger,
  validateKnownOptions,
  validateObject,
  validateTtl,
} from './options/validate'
import { TARGET } from './proxy'
import { WARN } from './warnings'

const CONNECT_TIMEOUT = 10_000

const WITH_LOCK_OPTIONS = allowedOptions('withLock')

/** `@OncePerTick` calls the method with this name. All copies of this package share the symbol. */
export const CLAIM_TICK = Symbol.for('quorlock.claimTick')

/** The `defaultTtl` of an instance, for decorators without a ttl. They may belong to another copy of this package. */
export const DEFAULT_TTL = Symbol.for('quorlock.defaultTtl')

/** The settings of an instance, for a lock that is made of it. */
export const SETTINGS = Symbol('settings')

/** @import { Redlock as Api } from '../index' */
/** @implements {Api<boolean>} */
export class Redlock {
  /** @type {import('./options/options').Settings} */
  #settings
  /** @type {import('./engine/client').RedlockClient} */
  #client
  #isRefusing = false // whether it was drained or closed
  #skipping = null // the pauses of calls that may be skipped
  #candidates = new Set() // the running calls of runAsLeader()
  #closing = null
  #lastStats = null

  constructor(options) {
    this.#settings = parseOptions(options)
    this.#client = new Client(this.#settings, new Emitter(), this)
    watchExit()
  }

  static fromEnv(env = process.env, overrides = {}) {
    validateKnownOptions('overrides', validateObject('overrides', overrides), allowedOptions('Redlock'))
    return new this({ ...overrides, nodes: overrides.nodes === undefined ? nodesFromEnv(env) : overrides.nodes })
  }

  get maxTtl() {
    return this.#settings.maxTtl
  }

  get [DEFAULT_TTL]() {
    return this.#settings.defaultTtl
  }

  get [SETTINGS]() {
    return this.#settings
  }

  acquire(key, ttl, options) {
    const answer = this.#acquire(key, ttl, options, false)
    return channels.acquire.hasSubscribers ? traceAcquire(this, { key, ttl, ...options }, answer) : answer
  }

  tryAcquire(key, ttl, options) {
    if (hasWait(options)) return this.#acquireInTime(key, ttl, options)
    const answer = this.#acquire(key, ttl, options, true)
    return channels.acquire.hasSubscribers ? traceAcquire(this, { key, ttl, ...options }, answer) : answer
  }

  withLock(key, ttl, fn, options) {
    return this.#withLock(key, ttl, fn, options, false)
  }

  tryWithLock(key, ttl, fn, options) {
    return this.#withLock(key, ttl, fn, options, true)
  }

  #withLock(key, ttl, fn, options, isTry) {
    try {
      validateCallback(fn)
      const parsed = this.#parse(key, ttl, options, true, WITH_LOCK_OPTIONS)
      if (parsed.callOptions.deferRelease !== undefined)
        return withDeferredRelease((section, others) => this.#withLock(key, ttl, section, others, isTry), fn, options)

      const request = isTry ? asTry(parsed) : parsed
      const refusal = this.#refusal(request.key, request.signal)
      if (refusal !== null) return channels.acquire.hasSubscribers ? traceAcquire(this, request, refusal) : refusal
      return isTry ? this.#runOrSkip(request, fn, hasWait(options)) : runWithLock(this.#client, request, fn)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  async runAsLeader(key, ttl, fn, options = {}) {
    validateKey(key)
    validateTtl(ttl, this.#settings.maxTtl)
    validateFunction('fn', fn, 'be a function, as in runAsLeader(key, ttl, fn, options)')
    validateCallback(fn)
    validateKnownOptions('options', validateObject('options', options), ['signal'])
    const { signal } = options
    if (signal !== undefined && validateAbortSignal('signal', signal).aborted) return
    if (this.#isRefusing) throw closedError('lock', key)

    const stop = new AbortController()
    const candidate = { key, stop, signal: null }
    if (signal !== undefined) listenForAbort(signal, candidate, () => stop.abort(getAbortReason(signal)))
    this.#candidates.add(candidate)
    try {
      const instance = {
        withLock: (term, own) => this.#withLock(key, ttl, term, own, false),
        tryWithLock: (term, own) => this.#withLock(key, ttl, term, own, true),
        clock: this.#settings.clock,
        warn: (message) => this.#client.emitter.warn('LEADER', message),
      }
      await campaign(instance, fn, stop.signal)
    } finally {
      stopListeningForAbort(candidate)
      this.#candidates.delete(candidate)
    }
  }

  batch(key, ttl, fn, options) {
    return createBatch(this.#settings, baseWithLock.bind(this), { key, ttl, fn, options })
  }

  createLock(resource, options) {
    return createLock(this.#settings, this, resource, options)
  }

  connect(options = {}) {
    try {
      validateObject('options', options)
      validateKnownOptions('options', options, ['timeout'])
      const { timeout = CONNECT_TIMEOUT } = options
      validateInteger('timeout', timeout, 0, MAX_MS)
      if (this.#isRefusing) throw closedError('connect')
      return this.#client.connect(timeout)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  inspectLock(key) {
    try {
      validateKey(key)
      if (this.#isRefusing) throw closedError('inspect', key)
      return this.#client.inspect(key)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  async isLocked(key, options = {}) {
    validateKey(key)
    validateKnownOptions('options', validateObject('options', options), ['limit'])
    const { limit = 1 } = options
    validateInteger('limit', limit, 1, MAX_LIMIT, { unit: '' })
    if (this.#isRefusing) throw closedError('inspect', key)
    return isLocked(this.#client, key, limit)
  }

  stats() {
    return this.#lastStats ?? decodeStats(this.#client.nativeClient.stats(), this.#settings)
  }

  heldLocks() {
    return this.#lastStats === null ? this.#client.nativeClient.locks() : []
  }

  async listLocks(pattern = '*') {
    validateKey(pattern, 'pattern')
    if (this.#isRefusing) throw closedError('list the locks')
    return listLocks(this.#settings, pattern)
  }

  on(name, listener) {
    this.#client.emitter.on(name, listener)
    return this
  }

  once(name, listener) {
    this.#client.emitter.once(name, listener)
    return this
  }

  off(name, listener) {
    this.#client.emitter.off(name, listener)
    return this
  }

  removeListener(name, listener) {
    return this.off(name, listener)
  }

  [DRAIN]() {
    this.#drain()
  }

  #drain() {
    if (this.#isRefusing) return
    this.#isRefusing = true
    for (const { key, stop } of this.#candidates) stop.abort(closedError('keep the leadership of', key))
    drainClient(this.#client)
    this.#skipping?.rejectAll(closedError)
  }

  get [IS_DRAINING]() {
    return this.#isRefusing
  }

  [WARN](code, message) {
    this.#client.emitter.warn(code, message)
  }

  get [TARGET]() {
    return this
  }

  close(options = {}) {
    try {
      validateObject('options', options)
      validateKnownOptions('options', options, ['timeout'])
      const { timeout = DEFAULT_CLOSE_TIMEOUT_MS } = options
      validateInteger('timeout', timeout, 0, MAX_MS)
      this.#drain()
      this.#closing ??= this.#close(timeout)
      return this.#closing
    } catch (error) {
      return Promise.reject(error)
    }
  }

  async #close(timeout) {
    try {
      await closeClient(this.#client, timeout)
    } finally {
      this.#lastStats = toClosedStats(this.stats())
      disconnect(this.#client)
      this.#client.emitter.clear()
    }
  }

  /**
   * Resolves with true for the first call of all processes for a tick of a job, and with false for the others.
   *
   * The nodes record the tick until `next` and for another `ttl`, since the clocks of the processes differ. A restarted node may
   * forget it: the quarantine only lasts as long as locks do, for `maxTtl`.
   *
   * @param {string | readonly string[]} key of the job
   * @param {number} next when the next tick is due, in ms since 1970. It tells one tick from another
   * @returns {Promise<boolean>}
   */
  async [CLAIM_TICK](key, next, ttl) {
    const callOptions = { ...DEFAULT_CALL_OPTIONS, holdForTtl: true, isTry: true }
    const life = Math.min(next - Date.now() + ttl, MAX_TTL_MS)
    // A job that gets a new name has both for a while, and each must be free.
    const keys = [...new Set([key].flat())].map((name) => `${name}${TICK_INFIX}${next}`)
    const request = { key: keys, keys, ttl: life, retry: null, signal: null, renew: false, callOptions }
    await this.#refusal(key, null)
    const isFirst = await this.#runOrSkip(request, () => true, false)
    if (!isFirst && channels.acquire.hasSubscribers) traceAcquire(this, { key, ttl }, Promise.resolve(null))
    return isFirst === true
  }

  #runOrSkip(request, fn, waits) {
    this.#skipping ??= new PendingCalls()
    const run = (asked, start) => withoutTracing(() => runWithLock(this.#client, asked, start))
    return runOrSkip(this.#client, this.#skipping, request, fn, waits, run)
  }

  /** `tryAcquire` with a wait of its own. */
  async #acquireInTime(key, ttl, options) {
    try {
      const request = asTry(this.#parse(key, ttl, options, false))
      const answer = this.#refusal(request.key, request.signal) ?? this.#client.request(request, false)
      return await (channels.acquire.hasSubscribers ? traceAcquire(this, request, answer) : answer)
    } catch (error) {
      if (isContention(error)) return null
      throw error
    }
  }

  #acquire(key, ttl, options, isTry) {
    try {
      if (options !== undefined || typeof key !== 'string') {
        const request = this.#parse(key, ttl, options, false)
        return this.#refusal(request.key, request.signal) ?? this.#client.request(request, isTry)
      }
      validateKey(key)
      validateTtl(ttl, this.#settings.maxTtl)
      return this.#refusal(key, null) ?? this.#client.acquire(key, ttl, isTry, false, null, null, null)
    } catch (error) {
      return Promise.reject(error)
    }
  }

  #parse(key, ttl, options, renewDefault, names = undefined) {
    return parseRequest(this.#settings, key, ttl, options, renewDefault, names)
  }

  /** The answer of a call that needs no node, or null. */
  #refusal(key, signal) {
    if (this.#isRefusing) return Promise.reject(closedError('lock', key))
    if (signal?.aborted) return Promise.reject(getAbortReason(signal))
    return null
  }
}

/** Marks a request whose caller expects contention, so that messages and logs do not report it as a failure. */
const asTry = (request) => ({ ...request, callOptions: { ...request.callOptions, isTry: true } })

/** A subclass sees one call, even if that call has options for which this class calls itself. */
const baseWithLock = Redlock.prototype.withLock
