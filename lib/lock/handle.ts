// The lock object that users hold. It is the public face of a `Lease` (lease.ts), which has all the state, so users see
// nothing but the documented members. The public interfaces and their documentation are in types/lock.ts.

import type { InspectOptions, inspect as nodeInspect } from 'node:util'
import type { FencedLock, Lock, LockKey, ReleaseResult, TransferableLock } from '../types'
import type { Lease } from './lease'
import { throwOnMissingToken } from './missing-token'

export class LockHandle implements TransferableLock {
  readonly #lease: Lease

  constructor(lease: Lease) {
    this.#lease = lease
  }

  /** Only for a lock that a source of this package has granted. */
  static getLease(lock: Lock): Lease {
    return (lock as LockHandle).#lease
  }

  /** Returns undefined for any other lock, such as that of a test's mock. */
  static findLease(lock: Lock): Lease | undefined {
    return #lease in lock ? lock.#lease : undefined
  }

  get key(): LockKey {
    return this.#lease.key
  }

  get id(): string {
    return this.#lease.id
  }

  get ttl(): number {
    return this.#lease.ttl
  }

  get permit(): number {
    return this.#lease.permit
  }

  get attempts(): number {
    return this.#lease.attempts
  }

  get degraded(): boolean {
    return this.#lease.isDegraded
  }

  get isHeld(): boolean {
    return this.#lease.isHeld
  }

  get remaining(): number {
    return this.#lease.remaining
  }

  get signal(): AbortSignal {
    return this.#lease.observeSignal()
  }

  extend(ttl: number = this.ttl): Promise<this> {
    return this.#lease.extend(ttl) as Promise<this>
  }

  release(): Promise<ReleaseResult> {
    return this.#lease.releaseByHolder()
  }

  transfer(expiresIn: number): Promise<string> {
    return this.#lease.transfer(expiresIn)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#lease.releaseByHolder()
  }

  [Symbol.for('nodejs.util.inspect.custom')](_depth: number, options: InspectOptions, inspect: typeof nodeInspect) {
    const { key, id, ttl, isHeld, remaining, degraded } = this
    const token = 'fencingToken' in this && { fencingToken: this.fencingToken }
    const name = token ? 'FencedLock' : 'Lock'
    return `${name} ${inspect({ key, id, ...token, ttl, isHeld, remaining, degraded }, options)}`
  }
}

throwOnMissingToken(LockHandle)

/** A lock of an instance with `fencing: true`. */
export class FencedLockHandle extends LockHandle implements FencedLock {
  readonly #token: number

  constructor(lease: Lease, token: number) {
    super(lease)
    this.#token = token
  }

  get fencingToken(): number {
    return this.#token
  }
}
