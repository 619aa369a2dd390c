// A place where calls of one partition wait, for as long as its circuit breaker does not send them elsewhere.

import type { QuorumUnavailableError } from '../errors/classes'
import type { Lease } from '../lock/lease'
import type { LockRequest } from '../options/options'
import { CombinedSignal } from '../runtime/abort-listeners'
import type { LockKey } from '../types'

interface Waiter {
  readonly key: LockKey
  /** Resolves once the call has its outcome, or has been withdrawn from where it waited. */
  readonly attempt: Promise<void>
  /** Sends the call on to the next route, unless it has its outcome. */
  move(): void
}

export class Route {
  /** Why calls wait at the fallback. Null if they wait at the nodes. */
  readonly outage: QuorumUnavailableError | null

  readonly #controller = new AbortController()
  /** In the order of their arrival. */
  readonly #waiters = new Set<Waiter>()
  /** How many waiters each key has. Null until somebody asks, so that calls pay for it only during an outage. */
  #counts: Map<string, number> | null = null

  constructor(outage: QuorumUnavailableError | null) {
    this.outage = outage
  }

  get isEmpty(): boolean {
    return this.#waiters.size === 0
  }

  /** Settles as `ask` does, or resolves with null if the route ends first. `ask` must obey the signal of its request. */
  wait(request: LockRequest, ask: (request: LockRequest) => Promise<Lease>): Promise<Lease | null> {
    const ended = this.#controller.signal
    const signal = request.signal === null ? ended : new CombinedSignal(request.signal, ended)

    return new Promise((resolve, reject) => {
      const onGrant = (lease: Lease) => {
        this.#remove(waiter)
        resolve(lease)
      }
      // A call that has only been withdrawn stays pending, until `end` moves it together with the others.
      const onError = (error: unknown) => {
        this.#remove(waiter)
        if (!ended.aborted || error !== ended.reason) reject(error)
      }

      const attempt = ask({ ...request, signal }).then(onGrant, onError)
      const waiter = { key: request.key, attempt, move: () => resolve(null) }
      this.#add(waiter)

      // `ask` may run a user's listener, whose own call can end this route.
      if (ended.aborted) attempt.then(waiter.move)
    })
  }

  hasWaiterFor(key: LockKey): boolean {
    if (this.#counts === null) {
      this.#counts = new Map()
      for (const waiter of this.#waiters) this.#count(waiter, 1)
    }
    return [key].flat().some((one) => this.#counts?.has(one))
  }

  /**
   * Withdraws the waiters, and resolves once they have moved on. A source takes more microtasks to give up some calls than
   * others, so they only move once it has given up all of them, and not before an `earlierMove` is over.
   */
  async end(earlierMove: Promise<void> | null): Promise<void> {
    const waiters = [...this.#waiters]
    this.#controller.abort()

    await Promise.all([earlierMove, ...waiters.map(({ attempt }) => attempt)])
    for (const waiter of waiters) waiter.move()
  }

  #add(waiter: Waiter): void {
    this.#waiters.add(waiter)
    this.#count(waiter, 1)
  }

  #remove(waiter: Waiter): void {
    this.#waiters.delete(waiter)
    this.#count(waiter, -1)
    if (this.isEmpty) this.#counts = null
  }

  #count({ key }: Waiter, change: number): void {
    if (this.#counts === null) return

    for (const one of [key].flat()) {
      const count = (this.#counts.get(one) ?? 0) + change
      if (count === 0) this.#counts.delete(one)
      else this.#counts.set(one, count)
    }
  }
}
