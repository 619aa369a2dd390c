// batch(): each caller waits in a withLock() of its own, with its own time and signal. The first that gets the lock serves all who
// wait for the same key: it ends their waits, and calls the user's function once with all items.

import { AsyncLocalStorage } from 'node:async_hooks'
import { isNativeError } from 'node:util/types'
import { getAbortReason, listenForAbort, stopListeningForAbort } from '../abort-listeners'
import { ServedByBatch } from '../diagnostics'
import { invalidArgValue } from '../errors/arguments'
import { validateKey } from '../options/keys'
import { allowedOptions, parseRequest } from '../options/options'
import { validateAbortSignal, validateCallback, validateKnownOptions, validateObject } from '../options/validate'

/** The options of one caller. */
const CALLER_NAMES = ['wait', 'signal']
const BATCH_NAMES = allowedOptions('batch')

/** Checks the arguments of `batch()`, and returns the function that callers use. `withLock` is that of the instance. */
export function createBatch(settings, withLock, { key, ttl, fn, options }) {
  validateCallback(fn)
  if (typeof key !== 'function') validateKey(key)
  const { callOptions } = parseRequest(settings, 'any', ttl, options, true, BATCH_NAMES)

  const { max, ...shared } = options ?? {}
  const section = (itsKey, serve, own) => withLock(itsKey, ttl, serve, { ...shared, ...own })
  return batch(section, typeof key === 'function' ? key : () => key, fn, callOptions.max)
}

/**
 * @param {(key: string, section: (lock: object) => Promise<unknown>, options: object) => Promise<any>} withLock
 * @param {(item: unknown) => string} keyOf
 * @param {(items: readonly unknown[], lock: object) => unknown} fn
 * @param {number} max how many callers one call of `fn` serves
 */
function batch(withLock, keyOf, fn, max) {
  /** The waiting callers of each key, in the order in which they came. */
  const lines = new Map()
  // In the context of one caller, `fn` would write everybody's orders in that caller's transaction.
  const runOutside = AsyncLocalStorage.snapshot()

  function leave(caller) {
    stopListeningForAbort(caller)
    const line = lines.get(caller.key)
    if (line?.delete(caller) && line.size === 0) lines.delete(caller.key)
  }

  function end(caller, reason) {
    leave(caller)
    caller.end.abort(reason)
  }

  async function serve(first, lock) {
    first.end.signal.throwIfAborted() // it may have left since the grant
    const served = [...new Set([first, ...lines.get(first.key)])].slice(0, max)
    first.served = served
    leave(first)
    const reason = new ServedByBatch(lock)
    for (const other of served.slice(1)) end(other, reason)
    // If `fn` could sort the items, callers would get each other's results.
    const items = Object.freeze(served.map(({ item }) => item))
    return settled(await runOutside(fn, items, lock), items.length)
  }

  return (item, options = {}) =>
    new Promise((resolve, reject) => {
      validateKnownOptions('options', validateObject('options', options), CALLER_NAMES)
      const { wait, signal } = options
      if (signal !== undefined && validateAbortSignal('signal', signal).aborted) throw getAbortReason(signal)
      const key = keyOf(item)
      validateKey(key)
      const caller = { key, item, resolve, reject, signal: null, end: new AbortController(), served: [] }
      caller.served.push(caller)
      lines.set(key, (lines.get(key) ?? new Set()).add(caller))
      if (signal !== undefined) listenForAbort(signal, caller, () => end(caller, getAbortReason(signal)))
      const own = { ...(wait !== undefined && { wait }), signal: caller.end.signal }
      withLock(key, (lock) => serve(caller, lock), own).then(
        (results) => {
          for (const [i, one] of caller.served.entries()) answer(one, results[i])
        },
        (error) => {
          if (caller.end.signal.reason instanceof ServedByBatch) return // the other call answers
          leave(caller)
          for (const one of caller.served) one.reject(error)
        },
      )
    })
}

/** Waits for promises among the results, whose work needs the lock. */
async function settled(results, length) {
  const all = await Promise.allSettled(Array.isArray(results) ? results : [])
  if (Array.isArray(results) && results.length === length) return all
  const wanted = `be an array of ${length}: a result or an Error for each item, in the same order`
  throw invalidArgValue('the result of fn', wanted, results)
}

function answer({ resolve, reject }, { status, value, reason }) {
  if (status === 'rejected') reject(reason)
  else if (value instanceof Error || isNativeError(value)) reject(value)
  else resolve(value)
}
