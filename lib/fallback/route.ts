// A place where calls of one partition wait, for as long as its circuit breaker does not send them elsewhere.

import type { QuorumUnavailableError } from '../errors/classes'
import type { Lease } from '../lock/lease'
import type { LockRequest } from '../options/request'
import { type AbortSignalLike, CombinedSignal } from '../runtime/abort-listeners'
import type { LockKey } from '../types'

interface Waiter {
  readonly key: LockKey
  /** Counts up in the order of arrival. */
  readonly number: number
  readonly withdrawal: Withdrawal
  /** Resolves once the call has its outcome, or has been withdrawn from where it waited. */
  readonly attempt: Promise<void>
  /** Sends the call on to the next route, unless it has its outcome. */
  move(): void
}

const WITHDRAWN = new Error('the call is moving between the nodes and the fallback')

/** The signal that takes one call away from its source. An `AbortController` for every call would be much slower. */
class Withdrawal implements AbortSignalLike {
  aborted = false
  readonly reason = WITHDRAWN
  #listener: (() => void) | undefined

  addEventListener(_type: 'abort', listener: () => void): void {
    this.#listener = listener
  }

  removeEventListener(): void {
    this.#listener = undefined
  }

  abort(): void {
    if (this.aborted) return
    this.aborted = true
    this.#listener?.()
  }
}

export class Route {
  /** Why calls wait at the fallback. Null if they wait at the nodes. */
  readonly outage: QuorumUnavailableError | null

  /** In the order of their arrival. */
  readonly #waiters = new Set<Waiter>()
  #arrivalCount = 0
  /** Null until somebody asks, so that calls pay for it only during an outage. */
  #waitersByKey: Map<string, Set<Waiter>> | null = null

  constructor(outage: QuorumUnavailableError | null) {
    this.outage = outage
  }

  get isEmpty(): boolean {
    return this.#waiters.size === 0
  }

  /**
   * Settles as `ask` does, or resolves with null if the call has to move. `ask` must obey the signal of its request.
   */
  wait(request: LockRequest, ask: (request: LockRequest) => Promise<Lease>): Promise<Lease | null> {
    const withdrawal = new Withdrawal()
    const signal = request.signal === null ? withdrawal : new CombinedSignal(request.signal, withdrawal)

    return new Promise((resolve, reject) => {
      const onGrant = (lease: Lease) => {
        this.#remove(waiter)
        resolve(lease)
      }
      // A call that has only been withdrawn stays pending, until it moves together with the others.
      const onError = (error: unknown) => {
        this.#remove(waiter)
        if (error !== WITHDRAWN) reject(error)
      }

      const attempt = ask({ ...request, signal }).then(onGrant, onError)
      const waiter = { key: request.key, number: this.#arrivalCount++, withdrawal, attempt, move: () => resolve(null) }
      this.#add(waiter)
    })
  }

  hasWaiterFor(key: LockKey): boolean {
    return [key].flat().some((one) => this.#getWaitersByKey().has(one))
  }

  /** Moves all waiters on, but not before an `earlierMove` is over. Resolves once they have moved. */
  end(earlierMove: Promise<void> | null): Promise<void> {
    return moveTogether([...this.#waiters], earlierMove)
  }

  /**
   * Like `end`, but only for the waiters for `key`. If one of them has further keys, the waiters for those move too.
   */
  endFor(key: LockKey, earlierMove: Promise<void> | null): Promise<void> {
    const waiters: Waiter[] = []

    // The set grows during the loop.
    const keys = new Set([key].flat())
    for (const one of keys) {
      for (const waiter of this.#getWaitersByKey().get(one) ?? []) {
        this.#remove(waiter)
        waiters.push(waiter)
        for (const further of [waiter.key].flat()) keys.add(further)
      }
    }

    waiters.sort((one, other) => one.number - other.number)
    return moveTogether(waiters, earlierMove)
  }

  #getWaitersByKey(): Map<string, Set<Waiter>> {
    if (this.#waitersByKey === null) {
      this.#waitersByKey = new Map()
      for (const waiter of this.#waiters) addToIndex(this.#waitersByKey, waiter)
    }
    return this.#waitersByKey
  }

  #add(waiter: Waiter): void {
    this.#waiters.add(waiter)
    if (this.#waitersByKey !== null) addToIndex(this.#waitersByKey, waiter)
  }

  #remove(waiter: Waiter): void {
    this.#waiters.delete(waiter)
    if (this.#waitersByKey !== null) removeFromIndex(this.#waitersByKey, waiter)
    if (this.isEmpty) this.#waitersByKey = null
  }
}

function addToIndex(waitersByKey: Map<string, Set<Waiter>>, waiter: Waiter): void {
  for (const key of [waiter.key].flat()) waitersByKey.getOrInsertComputed(key, () => new Set()).add(waiter)
}

function removeFromIndex(waitersByKey: Map<string, Set<Waiter>>, waiter: Waiter): void {
  for (const key of [waiter.key].flat()) {
    const waiters = waitersByKey.get(key)
    waiters?.delete(waiter)
    if (waiters?.size === 0) waitersByKey.delete(key)
  }
}

/**
 * A source takes more microtasks to give up some calls than others, so they only move once it has given up all of them.
 */
async function moveTogether(waiters: readonly Waiter[], earlierMove: Promise<void> | null): Promise<void> {
  for (const { withdrawal } of waiters) withdrawal.abort()

  await Promise.all([earlierMove, ...waiters.map(({ attempt }) => attempt)])
  for (const waiter of waiters) waiter.move()
}
