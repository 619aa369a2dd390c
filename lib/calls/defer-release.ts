// The option `deferRelease` of withLock(). For the client, the function lasts until `release` is called, so renewals and
// close() need no rules of their own. The caller gets the answer when its function has ended.

import { withResult } from '../errors/messages'
import { internals } from '../lock'
import { getErrorMessage, warn } from '../warnings'
import { isObservable } from './streams'

/**
 * @param {(section: (lock: object) => Promise<void>, options: object) => Promise<unknown>} withLock of a provider, without `deferRelease`
 */
export function withDeferredRelease(withLock, fn, { deferRelease, ...options }) {
  return new Promise((resolve, reject) => {
    const section = async (lock) => {
      let release
      const isReleased = new Promise((done) => {
        release = () => done(undefined) // hooks give it arguments
      })
      const signal = internals.signalOf(lock)
      signal.addEventListener('abort', release, { once: true }) // nobody has to release a lost lock
      if (signal.aborted) release() // it may be lost already
      let start
      const result = new Promise((done) => {
        start = done
      })
      const given = deferRelease(release, result) // if this throws, `fn` is not called
      start((async () => fn(lock))())
      const answer = answerOf(lock, result, given, options.throwIfLost)
      answer.then(resolve, reject)
      releaseIfRejected(given, result, release)
      await Promise.allSettled([answer, isReleased])
    }
    withLock(section, options).then(resolve, reject) // has no effect after the answer
  })
}

async function answerOf(lock, result, given, throwIfLost) {
  const value = await result
  if (throwIfLost && lock.signal.aborted) throw withResult(lock.signal.reason, value)
  if (!isObservable(value)) return value
  const own = await given // only an Observable that `deferRelease` makes can tell when its subscriber is done
  return isObservable(own) ? own : value
}

/** An `deferRelease` that waits for the result rejects with the function's error, which the caller gets. */
async function releaseIfRejected(given, result, release) {
  try {
    await given
  } catch (error) {
    release()
    if (error !== (await result.catch((failure) => failure)))
      warn(
        'DEFER_RELEASE',
        `the function \`deferRelease\` of a lock failed, so the lock ends with its function: ${getErrorMessage(error)}`,
        error,
      )
  }
}
