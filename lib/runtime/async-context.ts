// Returns to an earlier async context, also for libraries that do not keep theirs in an `AsyncLocalStorage`.
//
// A snapshot alone is not enough. cls-hooked, in which typeorm-transactional and Sequelize keep their
// transactions, can enter a context during a synchronous call, but cannot leave one. So a snapshot that was taken outside
// any transaction stays in that of whoever calls it. Code only gets out in a job of its own, which belongs to a promise
// or a timer that was created outside.
//
// Users fake timers in their tests, so we use a promise, and it has to be the same one each time. If each job created the
// promise for the next, a context that had leaked into one job would be handed on for ever, and cls-hooked's
// `runPromise()` does leak its context to all code while it is pending.
//
// One promise can have any number of jobs, as long as it is only resolved with a thenable. It then stays pending, and
// calls that object's `then()` in a new job, with a new `resolve` function (NewPromiseResolveThenableJob in ECMAScript).

import { AsyncResource } from 'node:async_hooks'

/**
 * Works like `AsyncLocalStorage.snapshot()`, whose resource lasts as long as the snapshot, and is therefore reported by
 * `jest --detectOpenHandles`. A resource keeps the stores of `AsyncLocalStorage` after it has been destroyed.
 */
export function snapshotAsyncContext(): <T>(task: () => T) => T {
  const resource = new AsyncResource('quorlock')
  resource.emitDestroy()
  return (task) => resource.runInAsyncScope(task)
}

/**
 * Captures the current async context, and returns a function that runs a task in it. The task starts a few microtasks
 * later, and does not wait for earlier tasks to finish.
 */
export function captureAsyncContext(): <T>(task: () => Promise<T>) => Promise<T> {
  const runInSnapshot = snapshotAsyncContext()
  const pendingStarts: (() => void)[] = []

  let resolveCapturedPromise: (thenable: object) => void = Promise.withResolvers().resolve

  const thenable = {
    // biome-ignore lint/suspicious/noThenProperty: this is the job of the captured promise
    then(nextResolve: typeof resolveCapturedPromise): void {
      resolveCapturedPromise = nextResolve
      for (const start of pendingStarts.splice(0)) runInSnapshot(start)
    },
  }

  return (task) =>
    new Promise((resolve, reject) => {
      // In a promise of its own, a task that throws or calls `enterWith()` does not affect the others.
      pendingStarts.push(() => Promise.resolve().then(task).then(resolve, reject))
      if (pendingStarts.length === 1) resolveCapturedPromise(thenable)
    })
}
