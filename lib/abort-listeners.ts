// The abort signals of users, and those of locks. A user's signal may end thousands of calls, for example at a shutdown, so
// all its calls share one listener.

/** Signal -> what each waiting call does when it aborts. */
const listeners = new WeakMap()

export function listenForAbort(signal, call, onAbort) {
  call.signal = signal
  let waiting = listeners.get(signal)
  if (waiting === undefined) {
    waiting = new Map()
    waiting.heard = () => {
      for (const listener of [...waiting.values()]) listener()
    }
    listeners.set(signal, waiting)
    signal.addEventListener('abort', waiting.heard, { once: true })
  }
  waiting.set(call, onAbort)
}

export function stopListeningForAbort(call) {
  const { signal } = call
  if (signal === null) return
  call.signal = null
  const waiting = listeners.get(signal)
  waiting.delete(call)
  if (waiting.size > 0) return
  listeners.delete(signal)
  signal.removeEventListener('abort', waiting.heard)
}

/** The very object the user aborted with; polyfills may have none. */
export const getAbortReason = (signal) =>
  signal.reason === undefined ? new DOMException('This operation was aborted', 'AbortError') : signal.reason

/** Aborts with the first of its signals, as far as calls need that. AbortSignal.any() takes much longer, and keeps memory for each call. */
export class CombinedSignal {
  #signals
  #calls = []

  constructor(...signals) {
    this.#signals = signals
  }

  get aborted() {
    return this.#signals.some(({ aborted }) => aborted)
  }

  get reason() {
    return getAbortReason(this.#signals.find(({ aborted }) => aborted))
  }

  addEventListener(_name, listener) {
    this.#calls = this.#signals.map((signal) => {
      const call = { signal: null }
      listenForAbort(signal, call, listener)
      return call
    })
  }

  removeEventListener() {
    for (const call of this.#calls) stopListeningForAbort(call)
  }
}
