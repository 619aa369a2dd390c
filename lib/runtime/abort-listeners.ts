// Lets calls wait for an abort signal cheaply. One signal may cancel thousands of calls, for example at shutdown, so
// all calls that wait for the same signal share a single event listener on it.

/** The part of `AbortSignal` that a call needs. {@link CombinedSignal} implements no more than this. */
export interface AbortSignalLike {
  readonly aborted: boolean
  readonly reason: unknown
  addEventListener(type: 'abort', listener: () => void, options?: { once?: boolean }): void
  removeEventListener(type: 'abort', listener: () => void): void
}

/** Anything that waits for a signal, usually a call. It remembers the signal, so that it can unsubscribe later. */
export interface AbortSubscriber {
  signal: AbortSignalLike | null
}

/** The subscribers of one signal with their callbacks, and the event listener that they share. */
interface Subscriptions extends Map<AbortSubscriber, () => void> {
  listener: () => void
}

const subscriptionsBySignal = new WeakMap<AbortSignalLike, Subscriptions>()

/** Calls `onAbort` when the signal aborts. The caller must check for itself whether it has aborted already. */
export function listenForAbort(signal: AbortSignalLike, subscriber: AbortSubscriber, onAbort: () => void): void {
  subscriber.signal = signal

  const subscriptions = subscriptionsBySignal.get(signal) ?? addSharedListener(signal)
  subscriptions.set(subscriber, onAbort)
}

function addSharedListener(signal: AbortSignalLike): Subscriptions {
  const subscriptions = new Map() as Subscriptions
  subscriptions.listener = () => {
    // Iterate over a copy, because the callbacks unsubscribe.
    for (const onAbort of [...subscriptions.values()]) onAbort()
  }

  subscriptionsBySignal.set(signal, subscriptions)
  signal.addEventListener('abort', subscriptions.listener, { once: true })
  return subscriptions
}

/** Undoes {@link listenForAbort}, if it was called. The last subscriber of a signal removes the shared listener. */
export function stopListeningForAbort(subscriber: AbortSubscriber): void {
  const { signal } = subscriber
  if (signal === null) return
  subscriber.signal = null

  const subscriptions = subscriptionsBySignal.get(signal)
  if (subscriptions === undefined) return
  subscriptions.delete(subscriber)
  if (subscriptions.size > 0) return

  subscriptionsBySignal.delete(signal)
  signal.removeEventListener('abort', subscriptions.listener)
}

/** Settles as the promise does, unless the signal aborts first. The promise must not reject after that. */
export function raceWithSignal<T>(promise: Promise<T>, signal: AbortSignalLike | null): Promise<T> {
  if (signal === null) return promise
  if (signal.aborted) return Promise.reject(getAbortReason(signal))

  const subscriber: AbortSubscriber = { signal: null }
  const aborted = new Promise<never>((_, reject) =>
    listenForAbort(signal, subscriber, () => reject(getAbortReason(signal))),
  )
  return Promise.race([promise, aborted]).finally(() => stopListeningForAbort(subscriber))
}

/** Returns the very value that the user aborted with, or a standard `AbortError` for polyfills that have no reason. */
export function getAbortReason(signal: AbortSignalLike): unknown {
  return signal.reason === undefined ? new DOMException('This operation was aborted', 'AbortError') : signal.reason
}

/**
 * A signal that aborts as soon as one of its sources does. It stands in for `AbortSignal.any()`, which is much slower
 * and retains memory for every call.
 *
 * It supports only one listener at a time, which is all that {@link listenForAbort} adds.
 */
export class CombinedSignal implements AbortSignalLike {
  readonly #sources: AbortSignalLike[]
  #subscribers: AbortSubscriber[] = []

  constructor(...sources: AbortSignalLike[]) {
    this.#sources = sources
  }

  get aborted(): boolean {
    return this.#sources.some(({ aborted }) => aborted)
  }

  get reason(): unknown {
    const source = this.#sources.find(({ aborted }) => aborted)
    return source === undefined ? undefined : getAbortReason(source)
  }

  addEventListener(_type: 'abort', listener: () => void): void {
    this.#subscribers = this.#sources.map((source) => {
      const subscriber: AbortSubscriber = { signal: null }
      listenForAbort(source, subscriber, listener)
      return subscriber
    })
  }

  removeEventListener(): void {
    for (const subscriber of this.#subscribers) stopListeningForAbort(subscriber)
  }
}
