// `batch()`: serves many callers with a single acquisition of a lock, a technique known as flat combining.
//
// Each caller waits in a `withLock()` of its own, so that it has its own timeout and signal. The first one to get the
// lock serves all who are waiting for the same key: it cancels their `withLock()` calls, runs the user's callback once
// with all their items, and settles each caller's promise with the corresponding result.

import { argError } from '../errors/arguments'
import { describeType } from '../errors/describe'
import { lostBeforeUseError } from '../errors/messages'
import { validateAbortSignal, validateKnownOptions, validateObject } from '../errors/validate'
import { LockHandle } from '../lock/handle'
import { validateKey } from '../options/keys'
import { parseRequest } from '../options/request'
import type { Settings } from '../options/settings'
import { DEFAULT_BATCH_SIZE } from '../options/table'
import { type AbortSignalLike, getAbortReason, listenForAbort, stopListeningForAbort } from '../runtime/abort-listeners'
import { captureAsyncContext } from '../runtime/async-context'
import type { Clock } from '../runtime/clock'
import type { AcquireOptions, BatchOptions, Lock, WithLockOptions } from '../types'

const CALLER_OPTIONS = ['wait', 'signal']

export type BatchCallback<L, Item, Result> = (
  items: readonly Item[],
  lock: L,
) => readonly Result[] | PromiseLike<readonly Result[]>

/** What a caller's promise resolves with. An `Error` among the results rejects it instead. */
type CallerResult<Result> = Exclude<Awaited<Result>, Error>

/** The function that `batch()` returns. */
type BatchFunction<Item, Result> = (
  item: Item,
  options?: Pick<AcquireOptions, 'wait' | 'signal'>,
) => Promise<CallerResult<Result>>

/** The outcome for one item of a batch. */
type Outcome<Result> = PromiseSettledResult<Awaited<Result>>

/** The arguments of `batch()`, of which only `fn` has been validated. */
interface BatchArguments<L, Item, Result> {
  key: string | ((item: Item) => string)
  ttl: number
  fn: BatchCallback<L, Item, Result>
  options: BatchOptions | undefined
}

/** What a batch needs from its instance. */
export interface BatchHost<L> {
  withLock<T>(key: string, ttl: number, fn: (lock: L) => Promise<T>, options: WithLockOptions): Promise<T>
  /** Adds the lock to the async context of `fn`, if the instance tracks its locks there. */
  runInLockContext<T>(lock: L, fn: () => T): T
}

/** Runs the user's callback for one batch, and resolves with an outcome for each item. */
type BatchRunner<L, Item, Result> = (items: readonly Item[], lock: L) => Promise<Outcome<Result>[]>

/** One call of the batch function. */
interface Caller<Item, Result> {
  readonly key: string
  readonly item: Item
  readonly resolve: (result: CallerResult<Result>) => void
  readonly reject: (error: unknown) => void
  /** The user's signal, managed by `listenForAbort`. */
  signal: AbortSignalLike | null
  /** Cancels this caller's `withLock()`, when the user's signal aborts or another caller serves this one. */
  readonly controller: AbortController
  /** The callers that this caller's `withLock()` settles: only itself at first, and the batch once it has the lock. */
  served: Caller<Item, Result>[]
}

/** The abort reason that ends the wait of a caller, once it has been served under another caller's lock. */
export class ServedByBatch extends Error {
  readonly lock: Lock

  constructor(lock: Lock) {
    super('another call of this batch has acquired the lock')
    this.lock = lock
  }
}

/** Tells the callers of a batch that its lock ended before the callback could start. Users do not see this error. */
class LostBeforeStart extends Error {
  readonly lock: Lock

  constructor(lock: Lock) {
    super('the lock of this batch was lost before its callback could start')
    this.lock = lock
  }
}

/** Validates the arguments of `batch()`, and returns the function that callers use. */
export function createBatch<L extends Lock, Item, Result>(
  settings: Settings,
  host: BatchHost<L>,
  { key, ttl, fn, options }: BatchArguments<L, Item, Result>,
): BatchFunction<Item, Result> {
  if (typeof key !== 'function') validateKey(key)

  // The key may depend on the item, so a placeholder stands in for it while the TTL and the options are validated.
  const { retry } = parseRequest(settings, 'withLock', 'any', ttl, options, settings.optionNames.batch)
  const { max = DEFAULT_BATCH_SIZE, ...lockOptions } = options ?? {}

  const call = createBatchFunction<L, Item, Result>(
    (itemKey, callback, callerOptions) => host.withLock(itemKey, ttl, callback, { ...lockOptions, ...callerOptions }),
    typeof key === 'function' ? key : () => key,
    createBatchRunner(host, fn),
    max,
  )
  return retryIfLostBeforeStart(call, (retry ?? settings.retry).wait, settings.clock)
}

/** As in `withLock()`, a caller whose lock has ended unused tries again for the rest of its wait. */
function retryIfLostBeforeStart<Item, Result>(
  call: BatchFunction<Item, Result>,
  defaultWaitMs: number,
  clock: Clock,
): BatchFunction<Item, Result> {
  return async (item, options): Promise<CallerResult<Result>> => {
    const { wait = defaultWaitMs, signal } = options ?? {}
    const startedAt = clock.now()
    let nextOptions = options
    let attempts = 0

    for (;;) {
      try {
        return await call(item, nextOptions)
      } catch (error) {
        if (!(error instanceof LostBeforeStart)) throw error
        attempts += error.lock.attempts

        const remainingMs = Math.floor(wait - (clock.now() - startedAt))
        if (remainingMs <= 0) throw lostBeforeUseError(error.lock.key, attempts)
        nextOptions = { wait: remainingMs, signal }
      }
    }
  }
}

/**
 * `fn` runs in the async context in which `batch()` was called. In the context of the caller that got the lock, it would
 * write everybody's items in that one caller's transaction. Its results are awaited in the same context as `fn`, because
 * a lazy query only starts then.
 */
function createBatchRunner<L extends Lock, Item, Result>(
  host: BatchHost<L>,
  fn: BatchCallback<L, Item, Result>,
): BatchRunner<L, Item, Result> {
  const runInBatchContext = captureAsyncContext()

  async function run(items: readonly Item[], lock: L): Promise<Outcome<Result>[]> {
    // Other microtasks have run since `withLock()` checked this, such as the batches of other keys.
    if (!lock.isHeld) throw new LostBeforeStart(lock)

    return awaitResults(await fn(items, lock), items.length)
  }

  return (items, lock) => runInBatchContext(() => host.runInLockContext(lock, () => run(items, lock)))
}

function createBatchFunction<L extends Lock, Item, Result>(
  withLock: <T>(key: string, callback: (lock: L) => Promise<T>, options: WithLockOptions) => Promise<T>,
  getKey: (item: Item) => string,
  runBatch: BatchRunner<L, Item, Result>,
  maxBatchSize: number,
): BatchFunction<Item, Result> {
  /** The waiting callers of each key, in order of arrival. */
  const queues = new Map<string, Set<Caller<Item, Result>>>()

  function enqueue(caller: Caller<Item, Result>): void {
    queues.getOrInsertComputed(caller.key, () => new Set()).add(caller)
  }

  function dequeue(caller: Caller<Item, Result>): void {
    stopListeningForAbort(caller)

    const queue = queues.get(caller.key)
    if (queue?.delete(caller) && queue.size === 0) queues.delete(caller.key)
  }

  function cancelWait(caller: Caller<Item, Result>, reason: unknown): void {
    dequeue(caller)
    caller.controller.abort(reason)
  }

  /** Runs under the lock that `holder` has acquired. */
  async function serveBatch(holder: Caller<Item, Result>, lock: L): Promise<Outcome<Result>[]> {
    // The holder may have been cancelled since the grant.
    holder.controller.signal.throwIfAborted()

    LockHandle.getLease(lock).owner = 'a batch'

    const served = [...new Set([holder, ...(queues.get(holder.key) ?? [])])].slice(0, maxBatchSize)
    holder.served = served
    dequeue(holder)

    if (served.length > 1) {
      const reason = new ServedByBatch(lock)
      for (const other of served.slice(1)) cancelWait(other, reason)
    }

    // The array is frozen because callers would get each other's results if `fn` sorted it.
    const items = Object.freeze(served.map(({ item }) => item))
    return runBatch(items, lock)
  }

  return (item, options = {}) =>
    new Promise((resolve, reject) => {
      validateObject('options', options)
      validateKnownOptions('options', options, CALLER_OPTIONS)
      const { wait, signal } = options
      if (signal !== undefined && validateAbortSignal('signal', signal).aborted) throw getAbortReason(signal)

      const key = getKey(item)
      validateKey(key)

      const controller = new AbortController()
      const caller: Caller<Item, Result> = { key, item, resolve, reject, signal: null, controller, served: [] }
      caller.served.push(caller)
      enqueue(caller)
      if (signal !== undefined) listenForAbort(signal, caller, () => cancelWait(caller, getAbortReason(signal)))

      const callerOptions = { ...(wait !== undefined && { wait }), signal: controller.signal }
      withLock(key, (lock) => serveBatch(caller, lock), callerOptions).then(
        (outcomes) => {
          for (const [index, servedCaller] of caller.served.entries()) {
            settleCaller(servedCaller, outcomes[index] as Outcome<Result>) // `awaitResults` has checked the length
          }
        },
        (error: unknown) => {
          // The caller that has taken this one into its batch will settle it.
          if (controller.signal.reason instanceof ServedByBatch) return

          dequeue(caller)
          for (const servedCaller of caller.served) servedCaller.reject(error)
        },
      )
    })
}

/**
 * Waits for any promises among the callback's results, and checks that there is one result for each item. The work
 * behind those promises needs the lock, so they are awaited even if the number of results is wrong.
 */
async function awaitResults<Result>(results: readonly Result[], itemCount: number): Promise<Outcome<Result>[]> {
  const outcomes = await Promise.allSettled<Result>(Array.isArray(results) ? results : [])
  if (Array.isArray(results) && results.length === itemCount) return outcomes

  const expected = `be an array of ${itemCount}: a result or an Error for each item, in the same order`
  // The result may be anything, such as an access token.
  throw argError(TypeError, 'ERR_INVALID_ARG_VALUE', 'the result of fn', expected, describeType(results))
}

function settleCaller<Item, Result>({ resolve, reject }: Caller<Item, Result>, outcome: Outcome<Result>): void {
  if (outcome.status === 'rejected') reject(outcome.reason)
  else if (outcome.value instanceof Error || Error.isError(outcome.value)) reject(outcome.value)
  else resolve(outcome.value as CallerResult<Result>)
}
