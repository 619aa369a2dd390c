import { argError } from '../errors/arguments'
import { describeValue } from '../format'
import { DEFER_RELEASE_BY_KIND, destroyStream, getStreamKind, isStreamingResponse } from './streams'

/** Checks what that function returned. In an interceptor of NestJS, an Observable calls the controller. */
export function rejectLazyResult(result, name = 'the result of fn') {
  if (result === null || typeof result !== 'object') return result
  const kind = getStreamKind(result)
  if (kind === undefined) {
    if (isStreamingResponse(result)) warnOfResponse(name)
    return result
  }

  destroyStream(result, kind)
  const cure = `Return its data, or add the option deferRelease: ${DEFER_RELEASE_BY_KIND[kind]}. In NestJS, see quorlock/docs/nestjs.md#streams`
  const wanted = 'not be a stream, whose work would go on without the lock'
  throw argError(TypeError, 'ERR_INVALID_ARG_VALUE', name, wanted, `${describeValue(result)}. ${cure}`)
}

let hasWarnedOfResponse = false

/** The body may just as well be complete, so this is no error. */
function warnOfResponse(name) {
  if (hasWarnedOfResponse) return
  hasWarnedOfResponse = true
  const message =
    `${name} is a Response whose body may still be streaming, and the lock ends now. If the code that produces the body needs the ` +
    'lock, call withLock() in that code. See quorlock/docs/nestjs.md#streams'
  process.emitWarning(message, { type: 'QuorlockWarning', code: 'QUORLOCK_STREAM' })
}
