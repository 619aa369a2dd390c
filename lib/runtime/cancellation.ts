// Cancels the work behind one call. It stands in for an `AbortController` and its signal, which are slow to create.

import type { AbortSignalLike } from './abort-listeners'

export class Cancellation implements AbortSignalLike {
  aborted = false
  reason: unknown

  /** Ends the step that the work is waiting for. Steps follow each other, so there is at most one. */
  onabort: (() => void) | null = null

  abort(reason: unknown): void {
    if (this.aborted) return

    this.aborted = true
    this.reason = reason
    this.onabort?.()
  }

  throwIfAborted(): void {
    if (this.aborted) throw this.reason
  }

  addEventListener(_type: 'abort', listener: () => void): void {
    this.onabort = listener
  }

  removeEventListener(): void {
    this.onabort = null
  }
}
