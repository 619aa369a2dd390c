// The reusable lock that `createLock()` returns, for every kind of provider. One object stands for one resource, and
// can be acquired and released many times. It is a thin wrapper that holds at most one `Lock` at a time, and that
// reports contention and loss as `false` instead of an error. Its public documentation is on the interface in
// types/lock.ts.
//
// Concurrent requests may share one object by mistake. It then refuses the second, but cannot tell that caller's
// `release()` in a `finally` block from the holder's. So it only frees the key once all of them have called `release()`.

import { invalidArgType } from '../errors/arguments'
import { type LockError, LockLostError } from '../errors/classes'
import { alreadyAcquiredError } from '../errors/messages'
import {
  MAX_MS,
  validateAbortSignal,
  validateInteger,
  validateKnownOptions,
  validateObject,
  validateTtl,
} from '../errors/validate'
import { LockHandle } from '../lock/handle'
import { throwOnMissingToken } from '../lock/missing-token'
import { parseRequest } from '../options/request'
import type { Settings } from '../options/settings'
import { isFirstWarning, warnThrough } from '../runtime/warnings'
import type * as api from '../types'
import type { AcquireOptions, CreateLockOptions, Lock, LockKey } from '../types'

/** The lock is not renewed and has no signal, so a TTL that nobody has chosen would end it under its work, unnoticed. */
const EXPECTED_TTL =
  'say how long the work may take, as in createLock(key, { ttl: 30_000 }), because this lock is not renewed ' +
  '(withLock renews its lock for as long as the work takes)'

/** A lock that has a token if its provider uses fencing. */
type MaybeFencedLock = Lock & { readonly fencingToken?: number }

/** Where a `DistributedLock` gets its locks: a `Redlock`, a `FallbackLock` or a `PostgresLockProvider`. */
interface Provider {
  tryAcquire(key: LockKey, ttl: number, options: AcquireOptions): Promise<MaybeFencedLock | null>
}

interface DistributedLockConfig {
  ttl: number
  settings: Settings
  /** Passed to the provider each time the lock is acquired. */
  options: Omit<CreateLockOptions, 'ttl'>
}

/** Validates the arguments of `createLock()`, and returns an object that acquires its locks from `provider`. */
export function createLock(
  settings: Settings,
  provider: Provider,
  resource: LockKey,
  options: CreateLockOptions = {},
): DistributedLock {
  validateObject('options', options)
  validateKnownOptions('options', options, settings.optionNames.createLock)

  const { ttl = settings.defaultTtl, ...rest } = options
  const { key } = parseRequest(settings, 'acquire', resource, ttl, rest)
  if (options.ttl === undefined && !settings.hasOwnDefaultTtl) throw invalidArgType('ttl', EXPECTED_TTL, undefined)

  const LockClass = settings.native.fencing ? FencedDistributedLock : DistributedLock
  return new LockClass(provider, key, { ttl, settings, options: rest })
}

class DistributedLock implements api.DistributedLock {
  readonly #provider: Provider
  readonly #resource: LockKey
  readonly #ttl: number
  readonly #settings: Settings
  readonly #options: DistributedLockConfig['options']
  /** The lock that was acquired last, until it is released. It may have been lost in the meantime. */
  #lock: MaybeFencedLock | null = null
  /** The acquisition that is in progress, if any. */
  #pendingAcquire: Promise<MaybeFencedLock | null> | null = null

  /** How many calls of `release()` may still come from callers other than the holder. */
  #refusedCount = 0
  /** From when on those calls are no longer expected, unless the object holds a lock. */
  #forgetRefusedAt = -Infinity

  constructor(provider: Provider, resource: LockKey, { ttl, settings, options }: DistributedLockConfig) {
    this.#provider = provider
    this.#resource = resource
    this.#ttl = ttl
    this.#settings = settings
    this.#options = options
  }

  static getToken(object: DistributedLock): number | undefined {
    return object.#lock?.fencingToken
  }

  get resource(): LockKey {
    return this.#resource
  }

  get isHeld(): boolean {
    return this.#lock?.isHeld === true
  }

  async tryAcquire(timeout = 0, options: Pick<AcquireOptions, 'signal'> = {}): Promise<boolean> {
    validateInteger('timeout', timeout, 0, MAX_MS)
    validateObject('options', options)
    validateKnownOptions('options', options, ['signal'])
    const { signal } = options
    if (signal !== undefined) validateAbortSignal('signal', signal)

    if (this.#pendingAcquire !== null) throw this.#refuse('is being acquired')
    if (this.isHeld) throw this.#refuse('holds it already')

    // Refused callers that have not called `release()` within a TTL, or before a loss, are not expected to any more.
    const lostLock = this.#lock
    if (lostLock !== null || this.#settings.clock.now() >= this.#forgetRefusedAt) this.#refusedCount = 0

    const forgetRefusedAt = this.#forgetRefusedAt
    this.#lock = null
    this.#pendingAcquire = this.#acquire(lostLock, timeout, signal)
    try {
      this.#lock = await this.#pendingAcquire
    } finally {
      this.#pendingAcquire = null
      // If this caller has failed too, its own `release()` must not be taken for that of a refused one.
      if (this.#lock === null && this.#refusedCount > 0) this.#refusedCount += 1
      // If it has overlapped with a refused caller, it may only get to its `release()` from now on.
      if (this.#forgetRefusedAt !== forgetRefusedAt) this.#expectReleases()
    }

    return this.#lock !== null
  }

  async extend(duration = this.#ttl): Promise<boolean> {
    validateTtl(duration, this.#settings.maxTtl, 'duration')
    if (this.#lock === null) return false

    try {
      await this.#lock.extend(duration)
      return true
    } catch (error) {
      if (error instanceof LockLostError) return false
      throw error
    }
  }

  async release(): Promise<void> {
    if (this.#refusedCount > 0) {
      this.#refusedCount -= 1
      return
    }

    if (this.#pendingAcquire !== null) await this.#pendingAcquire.catch(() => null)

    const lock = this.#lock
    this.#lock = null
    await lock?.release()
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.release()
  }

  /** The caller may well take the error for ordinary contention, which is why there is a warning too. */
  #refuse(state: 'is being acquired' | 'holds it already'): LockError {
    this.#refusedCount += 1
    this.#expectReleases()

    const error = alreadyAcquiredError(this.#resource, state)
    if (isFirstWarning('REENTRANT createLock')) warnThrough(this.#provider, 'REENTRANT', error.detail)
    return error
  }

  #expectReleases(): void {
    this.#forgetRefusedAt = this.#settings.clock.now() + this.#ttl
  }

  async #acquire(
    lostLock: Lock | null,
    wait: number,
    signal: AbortSignal | undefined,
  ): Promise<MaybeFencedLock | null> {
    // Some nodes may still have the lost lock, and would refuse the new one because of it. Its holder has not released
    // it, so it may have been meant to expire, and causes no warning.
    if (lostLock !== null) await (LockHandle.findLease(lostLock) ?? lostLock).release()
    return this.#provider.tryAcquire(this.#resource, this.#ttl, { ...this.#options, signal, wait })
  }
}

throwOnMissingToken(DistributedLock)

class FencedDistributedLock extends DistributedLock implements api.FencedDistributedLock {
  get fencingToken(): number | undefined {
    return DistributedLock.getToken(this)
  }
}
