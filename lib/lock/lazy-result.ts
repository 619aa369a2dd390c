// Guards against callbacks that return before their work has begun. An Observable or a generator does nothing until it
// is consumed, which is after `withLock()` has released the lock. In a NestJS interceptor, for example, it is the
// subscription to the returned Observable that calls the controller.
//
// A result belongs to the user and can be anything, so this file never calls or changes it, and does not even read its
// properties. Streams pass like any other result: nothing tells an Express response that is already complete from a
// stream whose work is still to come.

import { isGeneratorObject } from 'node:util/types'
import { argError } from '../errors/arguments'

const GUIDE = 'quorlock/docs/nestjs/locking-requests.md'
const STREAM_HINT = `For a result that has to stay a stream, see ${GUIDE}#streams`

/**
 * Returns the result of a callback unchanged, unless none of its work would run under the lock.
 *
 * @param name what the error message calls the result
 * @throws {TypeError} for a generator or an Observable
 */
export function rejectLazyResult<T>(result: T, name = 'the result of fn'): T {
  if (result === null || typeof result !== 'object') return result

  if (isObservable(result))
    throw lazyResultError(name, 'an Observable', `Await it with lastValueFrom(). ${STREAM_HINT}`)
  if (isGenerator(result)) throw lazyResultError(name, 'a generator', `Iterate over it under the lock. ${STREAM_HINT}`)
  return result
}

/**
 * Like {@link rejectLazyResult}, but also refuses a function. Libraries such as ts-rest have a controller's method
 * return its handler, which they call after the release. The callback of `withLock()` has no such second meaning.
 */
export function rejectLazyMethodResult<T>(result: T, name: string): T {
  if (typeof result !== 'function') return rejectLazyResult(result, name)

  const hint =
    'If it is a handler that a library calls, take the lock inside it. If it needs no lock, wrap it in an object. ' +
    `See ${GUIDE}#a-method-that-returns-its-handler`
  throw lazyResultError(name, 'a function', hint)
}

function lazyResultError(name: string, actual: string, hint: string): Error {
  const expected = 'not be lazy, because its work would begin only after the lock has been released'
  return argError(TypeError, 'ERR_INVALID_ARG_VALUE', name, expected, `${actual}. ${hint}`)
}

/**
 * An async generator that was compiled for an older runtime is a plain object, which only the language's protocol
 * reveals. That a value works with `for await` is not enough, because many SDKs return a complete page of results that
 * can also iterate over later pages.
 */
function isGenerator(value: object): boolean {
  if (Symbol.asyncIterator in value) return 'next' in value && 'return' in value && 'throw' in value
  return Symbol.iterator in value && isGeneratorObject(value)
}

/**
 * RxJS tags its Observables with `Symbol.observable`, or with a string if that symbol has no polyfill. Redux stores
 * carry the same tag, but they lack `pipe`.
 */
export function isObservable(value: unknown): boolean {
  if (value === null || typeof value !== 'object') return false

  // The symbol is only a proposal, so TypeScript does not declare it.
  const tag = (Symbol as { observable?: symbol }).observable
  const isTagged = '@@observable' in value || (tag !== undefined && tag in value)
  return isTagged && 'pipe' in value
}
