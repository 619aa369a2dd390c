// Tracks the calls that are waiting for something outside the native engine, which therefore cannot cancel them.

import type { LockRequest } from '../options/options'
import { type AbortSignalLike, getAbortReason, listenForAbort, stopListeningForAbort } from '../runtime/abort-listeners'
import type { LockKey } from '../types'
import type { Grant } from './source'
import type { WaitLimit } from './wait-limit'

interface PendingCall {
  readonly request: LockRequest
  /** Stops the work behind the call. */
  readonly controller: AbortController
  readonly work: Promise<Grant>
  readonly resolve: (result: Grant | Promise<Grant>) => void
  readonly reject: (reason: unknown) => void
  /** Managed by `listenForAbort`. */
  signal: AbortSignalLike | null
}

/**
 * A set of cancellable calls. They may be waiting for a fallback provider, for Postgres, for this process to release a
 * key, or for their next attempt. A call rejects immediately when its signal aborts or `rejectAll` is called, as
 * `close()` does, however long the work behind it takes to notice.
 */
export class PendingCalls {
  readonly #calls = new Set<PendingCall>()
  #waitLimit: WaitLimit | null = null

  get count(): number {
    return this.#calls.size
  }

  /**
   * Settles as the work does, unless the call is cancelled first.
   *
   * The work receives a signal that aborts on cancellation, and a function `detach`, which it calls when it has got its
   * lock. From then on, the call can no longer be cancelled.
   */
  run(request: LockRequest, startWork: (signal: AbortSignal, detach: () => void) => Promise<Grant>): Promise<Grant> {
    const { signal } = request
    if (signal?.aborted) return Promise.reject(getAbortReason(signal))

    return new Promise((resolve, reject) => {
      const controller = new AbortController()
      const detach = () => this.#detach(call)
      const work = startWork(controller.signal, detach)
      const call: PendingCall = { request, controller, work, resolve, reject, signal: null }

      if (signal !== null) listenForAbort(signal, call, () => this.#reject(call, getAbortReason(signal)))
      this.#calls.add(call)
      this.#limitWait(call)

      work.then(resolve, reject).finally(detach)
    })
  }

  limitWaits(limit: WaitLimit): void {
    this.#waitLimit = limit
    for (const call of this.#calls) this.#limitWait(call)
  }

  /** Cancels every call, each with an error of its own. */
  rejectAll(createError: (operation: 'lock', key: LockKey) => Error): void {
    for (const call of [...this.#calls]) this.#reject(call, createError('lock', call.request.key))
  }

  #limitWait(call: PendingCall): void {
    this.#waitLimit?.watch(call.request, (makeLastAttempt) => {
      if (!this.#detach(call)) return

      // Until the work has stopped, it would be in the way of the last attempt.
      call.resolve(call.work.then(makeLastAttempt, makeLastAttempt))
      call.controller.abort()
    })
  }

  #reject(call: PendingCall, reason: unknown): void {
    this.#detach(call)
    call.reject(reason)
    call.controller.abort(reason)
  }

  /** Returns false if the call had been detached before. */
  #detach(call: PendingCall): boolean {
    stopListeningForAbort(call)
    return this.#calls.delete(call)
  }
}
