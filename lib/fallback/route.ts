// The place where the calls of one partition wait, for as long as its circuit breaker does not send them elsewhere.

import type { QuorumUnavailableError } from '../errors/classes'
import type { Lease } from '../lock/lease'
import type { LockRequest } from '../options/options'
import { CombinedSignal } from '../runtime/abort-listeners'

interface Waiter {
  /** Resolves once the call has its outcome, or has been withdrawn from where it waited. */
  readonly attempt: Promise<void>
  /** Sends the call on to the next route, unless it has its outcome. */
  move(): void
}

export class Route {
  /** Why calls wait at the fallback. Null if they wait at the nodes. */
  readonly outage: QuorumUnavailableError | null

  /** Resolves once the waiters of the previous route have arrived. Until then, a new call would overtake them. */
  arrival: Promise<void> | null = null

  readonly #controller = new AbortController()
  /** In the order of their arrival. */
  readonly #waiters = new Set<Waiter>()

  constructor(outage: QuorumUnavailableError | null) {
    this.outage = outage
  }

  /** Settles as `ask` does, or resolves with null if the route ends first. `ask` must obey the signal of its request. */
  wait(request: LockRequest, ask: (request: LockRequest) => Promise<Lease>): Promise<Lease | null> {
    const ended = this.#controller.signal
    const signal = request.signal === null ? ended : new CombinedSignal(request.signal, ended)

    return new Promise((resolve, reject) => {
      const onGrant = (lease: Lease) => {
        this.#waiters.delete(waiter)
        resolve(lease)
      }
      const onError = (error: unknown) => {
        this.#waiters.delete(waiter)
        if (!ended.aborted || error !== ended.reason) reject(error)
      }

      const waiter = { attempt: ask({ ...request, signal }).then(onGrant, onError), move: () => resolve(null) }
      this.#waiters.add(waiter)

      // `ask` may run a user's listener, whose own call can end this route.
      if (ended.aborted) waiter.attempt.then(waiter.move)
    })
  }

  /**
   * Ends this route and returns the next. A source takes more microtasks to give up some calls than others, so the
   * waiters only move once it has given up all of them.
   */
  redirect(outage: QuorumUnavailableError | null): Route {
    const next = new Route(outage)
    const waiters = [...this.#waiters]
    this.#controller.abort()

    next.arrival = Promise.all([this.arrival, ...waiters.map(({ attempt }) => attempt)]).then(() => {
      for (const waiter of waiters) waiter.move()
      next.arrival = null
    })
    return next
  }
}
