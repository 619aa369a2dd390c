// The locks that createLock() makes. One object stands for one resource, and can be acquired and released many times.
// It holds at most one lock. If the lock is taken or lost, its methods return false instead of an error.

import { LockLostError } from './errors/classes'
import { alreadyAcquiredError } from './errors/messages'
import { allowedOptions, parseRequest } from './options/options'
import {
  MAX_MS,
  validateAbortSignal,
  validateInteger,
  validateKnownOptions,
  validateObject,
  validateTtl,
} from './options/validate'

/** @import { DistributedLock as Api } from '../index' */
/** @implements {Api} */
export class DistributedLock {
  #redlock
  #resource
  #ttl
  #maxTtl
  #options
  #lock = null
  #attempt = null

  constructor(redlock, resource, { ttl, maxTtl, options }) {
    this.#redlock = redlock
    this.#resource = resource
    this.#ttl = ttl
    this.#maxTtl = maxTtl
    this.#options = options
  }

  get resource() {
    return this.#resource
  }

  get isHeld() {
    return this.#lock?.isHeld === true
  }

  /** With fencing. */
  get fencingToken() {
    return this.#lock?.fencingToken
  }

  async tryAcquire(timeout = 0, options = {}) {
    validateInteger('timeout', timeout, 0, MAX_MS)
    validateObject('options', options)
    validateKnownOptions('options', options, ['signal'])
    const signal = options.signal === undefined ? undefined : validateAbortSignal('signal', options.signal)
    if (this.#attempt !== null) throw alreadyAcquiredError(this.#resource, 'is being acquired')
    if (this.isHeld) throw alreadyAcquiredError(this.#resource, 'holds it already')

    const lost = this.#lock
    this.#lock = null
    this.#attempt = this.#take(lost, timeout, signal)
    try {
      this.#lock = await this.#attempt
    } finally {
      this.#attempt = null
    }
    return this.#lock !== null
  }

  async extend(duration = this.#ttl) {
    validateTtl(duration, this.#maxTtl, 'duration')
    if (this.#lock === null) return false
    try {
      await this.#lock.extend(duration)
      return true
    } catch (error) {
      if (error instanceof LockLostError) return false
      throw error
    }
  }

  async release() {
    if (this.#attempt !== null) await this.#attempt.catch(() => null)
    const lock = this.#lock
    this.#lock = null
    // The caller gets no result, so disposing of the lock reports a loss. A fallback's lock may only have release().
    await (lock?.[Symbol.asyncDispose] ?? lock?.release)?.call(lock)
  }

  [Symbol.asyncDispose]() {
    return this.release()
  }

  /** Releases a lost lock first. Some nodes may still have it, and would refuse the new one. */
  async #take(lost, timeout, signal) {
    await lost?.release()
    return this.#redlock.tryAcquire(this.#resource, this.#ttl, { ...this.#options, signal, wait: timeout })
  }
}

const OPTION_NAMES = allowedOptions('createLock')

/** Checks the arguments of `createLock()`, and returns an object that acquires its locks from `provider`. */
export function createLock(settings, provider, resource, options = {}) {
  validateObject('options', options)
  validateKnownOptions('options', options, OPTION_NAMES)

  const { ttl = settings.defaultTtl, renew = false, ...others } = options
  const { key } = parseRequest(settings, resource, ttl, { ...others, renew }, false)
  return new DistributedLock(provider, key, { ttl, maxTtl: settings.maxTtl, options: { ...others, renew } })
}
