import { getAbortReason, listenForAbort, stopListeningForAbort } from '../abort-listeners'

/**
 * Calls that native code does not know: they ask a provider or Postgres, or wait until this process has released a key.
 * Their signal, close() and reset() end them at once.
 */
export class PendingCalls {
  #calls = new Map() // from each to what ends it

  get count() {
    return this.#calls.size
  }

  /** Runs `work(signal, leave)`. The signal tells `work` that the call has ended. After `leave()`, only `work` ends it. */
  run({ key, signal }, work) {
    if (signal?.aborted) return Promise.reject(getAbortReason(signal))
    return new Promise((resolve, reject) => {
      const controller = new AbortController()
      const call = { key, signal: null } // as `listen` needs it
      const leave = () => {
        stopListeningForAbort(call)
        this.#calls.delete(call)
      }
      const end = (reason) => {
        leave()
        reject(reason)
        controller.abort(reason)
      }
      if (signal !== null) listenForAbort(signal, call, () => end(getAbortReason(signal)))
      this.#calls.set(call, end)
      const done = (async () => work(controller.signal, leave))()
      done.then(resolve, reject).finally(leave)
    })
  }

  /** @param {(what: string, key: string | readonly string[]) => Error} errorFor */
  rejectAll(errorFor) {
    for (const [call, end] of [...this.#calls]) end(errorFor('lock', call.key))
  }
}
