// Answers clients when the lock was refused. HTTP gets 409 if another holds the lock, and 503 if no quorum answered or
// the service is closing. Other transports get the same texts in the form of Nest's own errors. The answer leaves out
// the text of the lock's error, which names keys and nodes.

import { Catch } from '@nestjs/common'
import { throwError } from 'rxjs'
import { isContention, LockContendedError, QuorumUnavailableError, RedlockClosedError } from '../errors/classes'

const CONFLICT = {
  statusCode: 409,
  error: 'Conflict',
  message: 'This is busy. Please try again in a moment.',
}

const UNAVAILABLE = {
  statusCode: 503,
  error: 'Service Unavailable',
  message: 'This is not available right now. Please try again in a moment.',
}

/**
 * Does what Nest's own filters do: returns a failing stream for RPC, and sends a message to the client of a gateway.
 */
export class RedlockExceptionFilter {
  catch(error, host) {
    const body = error instanceof LockContendedError ? CONFLICT : UNAVAILABLE
    switch (host.getType()) {
      case 'http':
        return answer(host.switchToHttp().getResponse(), body, error)
      case 'rpc':
        return throwError(() => messageFor(body, error))
      case 'ws': {
        const message = host.switchToWs()
        const cause = { pattern: message.getPattern(), data: message.getData() } // as Nest tells which message failed
        return emit(message.getClient(), { ...messageFor(body, error), cause })
      }
      case 'graphql':
        // GraphQL answers with what is thrown.
        throw Object.assign(new Error(body.message, { cause: error }), { extensions: { code: error.code } })
      default:
        return undefined // then Nest throws the error itself, as without a filter
    }
  }
}

/** The errors that this filter handles. Nest itself handles mistakes in the code, such as a deadlock. */
const Refusal = {
  [Symbol.hasInstance](error) {
    return isContention(error) || error instanceof QuorumUnavailableError || error instanceof RedlockClosedError
  },
}

Catch(Refusal)(RedlockExceptionFilter)

function answer(response, body, error) {
  // Libraries that call handlers through Nest say 'http', too. Nest then throws the error itself.
  if (typeof response?.status !== 'function') return
  const raw = response.raw ?? response // Fastify wraps Node's response
  if (response.sent || raw.headersSent) {
    // It is too late for an answer, as in Nest's own filters. The client must not wait for more data. After hijack() of Fastify, it can
    // still hear that the call has failed.
    if (!raw.headersSent) raw.statusCode = body.statusCode
    if (!raw.writableEnded) raw.end()
    return
  }
  // Express and Fastify both have these three methods.
  response.status(body.statusCode)
  response.header('Retry-After', String(secondsOf(error.retryAfter ?? RETRY_MS)))
  // The next try must reach another process.
  if (error instanceof RedlockClosedError) response.header('Connection', 'close')
  response.send({ ...body, code: error.code })
}

/** When clients may try again if the error does not say it. */
const RETRY_MS = 1000

/** HTTP wants whole seconds. 0 would mean at once. */
const secondsOf = (ms) => Math.max(1, Math.ceil(ms / 1000))

const messageFor = ({ message }, { code }) => ({ status: 'error', message, code })

/** A client of `ws` has an `emit` too, which does not send. It gets the message format of Nest 12 in all versions. */
function emit(client, data) {
  const isWebSocket = typeof client.readyState === 'number' && typeof client.send === 'function'
  if (isWebSocket) client.send(JSON.stringify({ event: 'exception', data }))
  else client.emit?.('exception', data)
}
