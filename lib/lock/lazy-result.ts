// Guards against callbacks that return before their work is done. A stream, an Observable or a generator does its work
// when it is consumed, which is after `withLock()` has released the lock. In a NestJS interceptor, for example, it is
// the subscription to the returned Observable that calls the controller.

import { argError } from '../errors/arguments'
import { describeValue } from '../errors/describe'
import type { Emitter } from '../events/emitter'
import { isFirstWarning } from '../runtime/warnings'
import { DEFER_RELEASE_BY_KIND, destroyStream, getStreamKind, isStreamingResponse } from './streams'

/** Where a warning goes. */
type Log = Pick<Emitter, 'warn'>

/**
 * Returns the result of a callback unchanged, unless its work would continue without the lock.
 *
 * @param name what the error message calls the result
 * @throws {TypeError} for a lazy result. The message suggests the `deferRelease` option that suits it
 */
export function rejectLazyResult<T>(result: T, log: Log, name = 'the result of fn'): T {
  if (result === null || typeof result !== 'object') return result

  const kind = getStreamKind(result)
  if (kind === undefined) {
    if (isStreamingResponse(result)) warnAboutResponse(log, name)
    return result
  }

  destroyStream(result, kind)

  const hint = `Return its data, or add the option deferRelease: ${DEFER_RELEASE_BY_KIND[kind]}. In NestJS, see quorlock/docs/nestjs/locking-requests.md#streams`
  const expected = 'not be a stream, whose work would go on without the lock'
  throw argError(TypeError, 'ERR_INVALID_ARG_VALUE', name, expected, `${describeValue(result)}. ${hint}`)
}

/** Warns once per process. This is not an error, because the body of the response may well be complete. */
function warnAboutResponse(log: Log, name: string): void {
  if (!isFirstWarning('STREAM')) return

  const message =
    `${name} is a Response whose body may still be streaming, and the lock ends now. If the code that produces the body needs the ` +
    'lock, call withLock() in that code. See quorlock/docs/nestjs/locking-requests.md#streams'
  log.warn('STREAM', message)
}
