// @RequestSignal() turns the end of an HTTP request into an AbortSignal. Without one, a call that waits for its lock
// does not notice that the client has disconnected.

import { createParamDecorator, type ExecutionContext, HttpException } from '@nestjs/common'

/** The status that proxies such as nginx log for a client that has disconnected. */
const CLIENT_CLOSED_REQUEST = 499

/** What this file needs of the response of `node:http` or `node:http2`. */
interface NodeResponse {
  destroyed?: boolean
  /** With HTTP/2, only the stream knows whether it has been destroyed. */
  stream?: { destroyed: boolean }
  once(event: 'close', listener: () => void): unknown
}

/**
 * Gives a controller's method an `AbortSignal` that aborts when the response has ended or the client has disconnected.
 * Pass it on as the option `signal`, so that a request which nobody awaits any more stops waiting for its lock. Once
 * aborted, it refuses even a free lock, so do not pass it to a call that undoes something. It works only for HTTP.
 *
 * @example
 * In a controller:
 * ```ts
 * place(@RequestSignal() signal: AbortSignal) {
 *   return this.redlock.withLock('lock:orders', 5000, placeOrder, { signal })
 * }
 * ```
 */
export const RequestSignal: () => ParameterDecorator = createParamDecorator(createRequestSignal)

function createRequestSignal(_data: unknown, context: ExecutionContext): AbortSignal {
  const type = context.getType()
  if (type !== 'http') {
    throw new TypeError(`@RequestSignal() works in HTTP controllers; got a request of the type ${type}`)
  }

  const response = context.switchToHttp().getResponse<NodeResponse & { raw?: NodeResponse }>()
  const nodeResponse = response.raw ?? response // Fastify wraps Node's response

  const controller = new AbortController()
  // The reason is an HttpException because Nest does not log those.
  const abort = () => controller.abort(new HttpException('the request has ended', CLIENT_CLOSED_REQUEST))

  const { destroyed } = nodeResponse.stream ?? nodeResponse
  if (destroyed) abort()
  else nodeResponse.once('close', abort)

  return controller.signal
}
