// One class serves programs for redlock 4 and for redlock 5, so each call behaves like the version that it was written
// for.

import Bluebird from 'bluebird'

/**
 * A call belongs to redlock 4 if only that version has its method, or if it has a callback or a single string as its
 * resource. Such a call returns a bluebird promise and counts its `attempts`, whereas a call of redlock 5 lists them.
 */
export type Version = 4 | 5

/** Returns the outcome as redlock 4 does: as a bluebird promise, and to `callback` if that is a function. */
export function toBluebird<T>(promise: Promise<T>, callback?: unknown): Bluebird<T> {
  return Bluebird.resolve(promise).nodeify(callback)
}
