// The exception filter for requests that got no lock. Over HTTP, it responds with 409 if someone else holds the lock,
// and with 503 if no quorum could vote or the application is shutting down. gRPC gets the corresponding statuses, and
// other transports get the same messages in the format of Nest's own errors. The messages are written for end
// users, unlike those of the lock errors themselves.

import { ServerResponse } from 'node:http'
import { Http2ServerResponse } from 'node:http2'
import { type ArgumentsHost, Catch, type ContextType, type Type } from '@nestjs/common'
import { type Observable, of, throwError } from 'rxjs'
import {
  isContention,
  LockContendedError,
  type LockError,
  QuorumUnavailableError,
  RedlockClosedError,
} from '../errors/classes'

interface ErrorBody {
  statusCode: number
  error: string
  message: string
}

const CONFLICT: ErrorBody = {
  statusCode: 409,
  error: 'Conflict',
  message: 'This is busy. Please try again in a moment.',
}

const UNAVAILABLE: ErrorBody = {
  statusCode: 503,
  error: 'Service Unavailable',
  message: 'This is not available right now. Please try again in a moment.',
}

/** The status codes of gRPC that its specification maps to 409 and 503. */
const GRPC_ABORTED = 10
const GRPC_UNAVAILABLE = 14

/** When clients may try again, unless the error has a `retryAfter` of its own. */
const DEFAULT_RETRY_AFTER_MS = 1000

/**
 * Responds to requests that got no lock, without revealing keys or node names. `RedlockModule` registers it as a global
 * filter, unless you set `exceptionFilter: false`. Nest tries it last, so a filter that catches everything gets the
 * lock errors first, unless you register this one as in the example.
 *
 * - **HTTP,** on Express and Fastify: the status is 409 if others held the lock until the wait ended, and 503 if no
 *   quorum could vote, the votes stayed split, or the application is shutting down. The body has `statusCode`, `error`,
 *   `message` and `code`. The header `Retry-After` says when enough nodes will vote again if that is known, and one
 *   second otherwise.
 * - **gRPC** clients receive the status `ABORTED` in place of 409, and `UNAVAILABLE` in place of 503.
 * - **Other microservices and WebSockets** receive `{ status: 'error', message, code }`, which gateways send as the
 *   event `exception`.
 * - **GraphQL** clients receive an error with the same message, and the code in `extensions`. For field resolvers, add
 *   `fieldResolverEnhancers: ['filters']` to the options of `GraphQLModule`.
 *
 * Nest applies no global filters to gateways, so these need `@UseFilters(RedlockExceptionFilter)`. In a hybrid
 * application, pass `{ inheritAppConfig: true }` to `connectMicroservice`, or use the same decorator.
 *
 * Errors that are `reentrant` or `foreign` point to a mistake in the code, so Nest handles them like any unknown error.
 *
 * @example
 * ```ts
 * // Nest tries the last filter first, so add this one after a filter that catches everything.
 * app.useGlobalFilters(new AllErrorsFilter(), new RedlockExceptionFilter())
 * ```
 */
export class RedlockExceptionFilter {
  /**
   * Sends the response in the way that Nest's own filter for the transport does. Nest calls this method, and so may a
   * filter of yours.
   *
   * @returns An Observable for a microservice, and otherwise nothing.
   * @throws {Error} For GraphQL, the error that the client receives.
   * @example
   * ```ts
   * export class CountingFilter extends RedlockExceptionFilter {
   *   count = 0
   *
   *   override catch(error: LockError, host: ArgumentsHost) {
   *     this.count += 1
   *     return super.catch(error, host)
   *   }
   * }
   * ```
   */
  catch(error: LockError, host: ArgumentsHost): unknown {
    const body = error instanceof LockContendedError ? CONFLICT : UNAVAILABLE

    switch (host.getType<ContextType | 'graphql'>()) {
      case 'http':
        return sendHttpResponse(host.switchToHttp().getResponse(), body, error)

      case 'rpc':
        return sendRpcError(host.getArgs(), body, error)

      case 'ws': {
        const request = host.switchToWs()
        // Like Nest's own filter, this tells the client which of its messages has failed.
        const cause = { pattern: request.getPattern(), data: request.getData<unknown>() }
        return sendToGatewayClient(request.getClient(), { ...createErrorMessage(body, error), cause })
      }

      case 'graphql':
        // GraphQL builds its response from whatever is thrown.
        throw Object.assign(new Error(body.message, { cause: error }), { extensions: { code: error.code } })

      default:
        // Nest then throws the error itself, as it does without a filter.
        return undefined
    }
  }
}

/**
 * Matches the errors that the filter handles, and leaves mistakes in the code, such as a self-deadlock, to Nest. It
 * need not be a real class, because Nest only uses it on the right of `instanceof`.
 */
const HandledError: object = {
  [Symbol.hasInstance](error: unknown): boolean {
    return isContention(error) || error instanceof QuorumUnavailableError || error instanceof RedlockClosedError
  },
}

Catch(HandledError as Type)(RedlockExceptionFilter)

type NodeResponse = ServerResponse | Http2ServerResponse

/** The response of Express, which extends Node's, or the reply of Fastify, which wraps it as `raw`. */
interface FrameworkResponse extends ServerResponse {
  raw?: NodeResponse
  sent?: boolean
  status(code: number): unknown
  header(name: string, value: string): unknown
  send(body: object): unknown
}

function sendHttpResponse(response: unknown, body: ErrorBody, error: LockError): void {
  const { statusCode } = body
  const headers = createHeaders(error)
  const json = { ...body, code: error.code }

  if (isFrameworkResponse(response)) {
    const nodeResponse = response.raw ?? response
    if (response.sent || nodeResponse.headersSent) {
      endWithoutBody(nodeResponse, statusCode)
      return
    }

    response.status(statusCode)
    for (const [name, value] of Object.entries(headers)) response.header(name, value)
    response.send(json)
  } else if (response instanceof ServerResponse || response instanceof Http2ServerResponse) {
    // On Fastify, middleware gets Node's own response instead of a reply.
    if (response.headersSent) {
      endWithoutBody(response, statusCode)
      return
    }

    response.statusCode = statusCode
    for (const [name, value] of Object.entries(headers)) response.setHeader(name, value)
    response.setHeader('Content-Type', 'application/json; charset=utf-8')
    response.end(JSON.stringify(json))
  }
  // Libraries that call handlers through Nest also report the type 'http', but have no response. Nest then throws the
  // error itself.
}

function isFrameworkResponse(response: unknown): response is FrameworkResponse {
  return typeof (response as Partial<FrameworkResponse> | undefined)?.status === 'function'
}

/**
 * Like Nest's own filters, ends a response that has begun, so that the client does not wait for more data. After
 * Fastify's hijack(), the headers may not have been sent yet, so the status can still show that the call has failed.
 */
function endWithoutBody(response: NodeResponse, statusCode: number): void {
  if (!response.headersSent) response.statusCode = statusCode
  if (!response.writableEnded) response.end()
}

function createHeaders(error: LockError & { retryAfter?: number | undefined }): Record<string, string> {
  const headers = { 'Retry-After': formatRetryAfter(error.retryAfter ?? DEFAULT_RETRY_AFTER_MS) }

  // This process is shutting down, so the retry needs a new connection, which leads to another process.
  return error instanceof RedlockClosedError ? { ...headers, Connection: 'close' } : headers
}

/** The header takes whole seconds. It is at least 1, because 0 would invite an immediate retry. */
const formatRetryAfter = (ms: number): string => String(Math.max(1, Math.ceil(ms / 1000)))

const createErrorMessage = ({ message }: ErrorBody, { code }: LockError) => ({ status: 'error', message, code })

/** A call of `@grpc/grpc-js`, as its server sees it. */
interface GrpcCall {
  sendMetadata: unknown
  emit(event: 'error', status: object): unknown
}

/**
 * Nest does not tell a filter which transport a message came by, but only a gRPC handler has a call among its
 * arguments. A payload cannot pass for one, since it has no methods.
 */
function isGrpcCall(argument: unknown): argument is GrpcCall {
  return typeof (argument as Partial<GrpcCall> | undefined)?.sendMetadata === 'function'
}

/** @param args the arguments with which Nest has called the handler */
function sendRpcError(args: unknown[], body: ErrorBody, error: LockError): Observable<unknown> {
  if (!args.some(isGrpcCall)) return throwError(() => createErrorMessage(body, error))

  const status = { code: body === CONFLICT ? GRPC_ABORTED : GRPC_UNAVAILABLE, message: body.message }
  // Nest 10 and 11 crash if a duplex method fails after its client's last request, unless the error says "cancelled".
  Object.defineProperty(status, 'toString', { value: () => 'cancelled for lack of a lock' })

  const [call, callback] = args
  if (!isGrpcCall(call)) return throwError(() => status)

  // A handler with @GrpcStreamCall gets the call as its first argument, and has to end it itself. Nest only awaits a
  // last value from the Observable, and an error or an empty one would become an unhandled rejection.
  if (typeof callback === 'function') callback(status)
  else call.emit('error', status)
  return of(undefined)
}

/** A socket of Socket.IO, or a WebSocket of the package `ws`. */
interface GatewayClient {
  readyState?: unknown
  send?(data: string): unknown
  emit?(event: string, data: object): unknown
}

/**
 * A WebSocket of `ws` has an `emit` method too, but that one sends nothing. Such a client gets the message format of
 * Nest 12, whichever version of Nest is running.
 */
function sendToGatewayClient(client: GatewayClient, data: object): void {
  if (typeof client.readyState === 'number' && typeof client.send === 'function') {
    client.send(JSON.stringify({ event: 'exception', data }))
  } else {
    client.emit?.('exception', data)
  }
}
