// @RequestSignal gives a controller the end of its request as a signal. A call that waits for its lock does not notice by itself that
// the client has gone.

import { createParamDecorator, HttpException } from '@nestjs/common'

/** The status that proxies log for a client that has gone. */
const CLIENT_CLOSED_REQUEST = 499

export const RequestSignal = createParamDecorator((_, context) => {
  const type = context.getType()
  if (type !== 'http')
    throw new TypeError(`@RequestSignal() works in HTTP controllers; got a request of the type ${type}`)
  const response = context.switchToHttp().getResponse()
  const raw = response.raw ?? response // Fastify wraps Node's response
  const controller = new AbortController()
  // Nest does not log this kind of error.
  const end = () => controller.abort(new HttpException('the request has ended', CLIENT_CLOSED_REQUEST))
  const { destroyed } = raw.stream ?? raw // with HTTP/2, only the stream tells
  if (destroyed) end()
  else raw.once('close', end)
  return controller.signal
})
