// Tracks the calls that are waiting for something outside the native engine, which therefore cannot cancel them.

import { type AbortSignalLike, getAbortReason, listenForAbort, stopListeningForAbort } from '../runtime/abort-listeners'
import type { LockKey } from '../types'

interface PendingCall {
  readonly key: LockKey
  /** Managed by `listenForAbort`. */
  signal: AbortSignalLike | null
}

/**
 * A set of cancellable calls. They may be waiting for a fallback provider, for Postgres, for this process to release a
 * key, or for their next attempt. A call rejects immediately when its signal aborts or `rejectAll` is called, as
 * `close()` does, however long the work behind it takes to notice.
 */
export class PendingCalls {
  /** Maps each call to the function that cancels it. */
  readonly #calls = new Map<PendingCall, (reason: unknown) => void>()

  get count(): number {
    return this.#calls.size
  }

  /**
   * Runs `work`, and settles as it does, unless the call is cancelled first.
   *
   * `work` receives a signal that aborts on cancellation, and a function `detach`. Once `work` has called `detach`,
   * typically because it has got its lock, the call can no longer be cancelled.
   */
  run<T>(
    { key, signal }: { readonly key: LockKey; readonly signal: AbortSignalLike | null },
    work: (signal: AbortSignal, detach: () => void) => T | PromiseLike<T>,
  ): Promise<T> {
    if (signal?.aborted) return Promise.reject(getAbortReason(signal))

    return new Promise((resolve, reject) => {
      const controller = new AbortController()
      const call: PendingCall = { key, signal: null }

      const detach = () => {
        stopListeningForAbort(call)
        this.#calls.delete(call)
      }
      const cancel = (reason: unknown) => {
        detach()
        reject(reason)
        controller.abort(reason)
      }

      if (signal !== null) listenForAbort(signal, call, () => cancel(getAbortReason(signal)))
      this.#calls.set(call, cancel)

      // The async wrapper turns a synchronous exception into a rejection.
      const result = (async () => work(controller.signal, detach))()
      result.then(resolve, reject).finally(detach)
    })
  }

  /** Cancels every call, each with an error of its own. */
  rejectAll(createError: (operation: 'lock', key: LockKey) => Error): void {
    for (const [call, cancel] of [...this.#calls]) cancel(createError('lock', call.key))
  }
}
