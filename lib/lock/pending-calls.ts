// Tracks the calls that are waiting for something outside the native engine, which therefore cannot cancel them.

import { waitLimitError } from '../errors/messages'
import { type AbortSignalLike, getAbortReason, listenForAbort, stopListeningForAbort } from '../runtime/abort-listeners'
import { Cancellation } from '../runtime/cancellation'
import { type Link, LinkedList } from '../runtime/linked-list'
import type { LockKey } from '../types'
import { limitWait } from './wait-limit'

/** How the work behind a call learns of its cancellation, and reports on its progress. */
export interface CallProgress {
  /** Aborts when the call is cancelled. */
  readonly signal: Cancellation
  /** Whether another holder is known to be in the call's way. */
  isBlocked: boolean
  /** Makes the call impossible to cancel, typically because it has got its lock. */
  detach(): void
}

interface PendingCall {
  readonly key: LockKey
  readonly progress: CallProgress
  cancel(reason: unknown): void
  /** Managed by `listenForAbort`. */
  signal: AbortSignalLike | null
}

/**
 * A set of cancellable calls. They may be waiting for Postgres, for this process to release a key, or for their next
 * attempt. A call rejects immediately when its signal aborts or `rejectAll` is called, as `close()` does, however long
 * the work behind it takes to notice.
 */
export class PendingCalls {
  readonly #calls = new LinkedList<PendingCall>()
  #waitLimitMs: number | null = null

  /** Runs `work`, and settles as it does, unless the call is cancelled first. */
  run<T>(
    { key, signal }: { readonly key: LockKey; readonly signal: AbortSignalLike | null },
    work: (progress: CallProgress) => Promise<T>,
  ): Promise<T> {
    if (signal?.aborted) return Promise.reject(getAbortReason(signal))

    return new Promise((resolve, reject) => {
      const cancellation = new Cancellation()
      const detach = () => {
        stopListeningForAbort(call)
        this.#calls.delete(link)
      }
      const cancel = (reason: unknown) => {
        detach()
        reject(reason)
        cancellation.abort(reason)
      }
      const progress = { signal: cancellation, isBlocked: false, detach }
      const call: PendingCall = { key, progress, cancel, signal: null }

      const link = this.#calls.push(call)
      if (signal !== null) listenForAbort(signal, call, () => cancel(getAbortReason(signal)))
      if (this.#waitLimitMs !== null) this.#limitWait(link, this.#waitLimitMs)

      work(progress).then(resolve, reject).then(detach)
    })
  }

  limitWaits(limitMs: number): void {
    this.#waitLimitMs = limitMs
    for (const link of this.#calls.links()) this.#limitWait(link, limitMs)
  }

  /** Cancels every call, each with an error of its own. */
  rejectAll(createError: (operation: 'lock', key: LockKey) => Error): void {
    for (const { value: call } of this.#calls.links()) call.cancel(createError('lock', call.key))
  }

  #limitWait(link: Link<PendingCall>, limitMs: number): void {
    const call = link.value
    const waitingCall = {
      hasEnded: () => !this.#calls.has(link),
      isBlocked: () => call.progress.isBlocked,
      reject: () => call.cancel(waitLimitError(call.key)),
    }
    limitWait(waitingCall, limitMs)
  }
}
