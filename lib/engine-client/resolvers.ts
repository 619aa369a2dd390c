// Creates a promise that is settled from outside, without allocating anything but the promise. An executor of its own
// would cost each call a closure, and `Promise.withResolvers()` an object, so all promises share one executor.

export type Settle = (value: unknown) => void

/** An object that keeps the functions which settle its promise. */
export interface ResolverOwner {
  setResolvers(resolve: Settle, reject: Settle): void
}

/** Set only during `createPromise`, which works because a promise calls its executor synchronously. */
let currentOwner: ResolverOwner | null = null

function executor(resolve: (value: never) => void, reject: Settle): void {
  currentOwner?.setResolvers(resolve as Settle, reject)
}

/** Returns a pending promise, whose resolvers it has handed to `owner`. */
export function createPromise<T>(owner: ResolverOwner): Promise<T> {
  currentOwner = owner
  const promise = new Promise<T>(executor)
  currentOwner = null
  return promise
}
