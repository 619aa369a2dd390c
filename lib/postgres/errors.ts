// The errors of calls that have not got their lock from Postgres.

import { LockContendedError, QuorumUnavailableError, RedlockClosedError } from '../errors/classes'
import { redactErrorMessage } from '../errors/describe'
import { couldNotLock, formatAttempts } from '../errors/messages'
import { formatCauses, formatVotes } from '../errors/votes'
import { getErrorMessage } from '../runtime/warnings'
import type * as api from '../types'

/** The name under which Postgres appears in the votes of an error. */
export const NODE_NAME = 'postgres'

/** An error of this package, of Postgres or of the network. */
type CodedError = Error & { code?: string }

/** The SQLSTATE after a `statement_timeout` or `pg_cancel_backend`. */
export const QUERY_CANCELED = '57014'
export const INSUFFICIENT_PRIVILEGE = '42501'

/** The codes for errors that the server has sent, by their SQLSTATE or its class. Any other is an unexpected reply. */
const VOTE_CODES_BY_SQLSTATE: readonly [prefix: string, code: api.VoteCode][] = [
  [QUERY_CANCELED, 'TIMEOUT'],
  [INSUFFICIENT_PRIVILEGE, 'NOPERM'],
  ['53200', 'OOM'], // out of memory, also for the table of locks
  ['53300', 'CONNECT'], // too many connections
  ['57P', 'CONNECT'], // the server is starting or stopping, or has ended the session
  ['08', 'CONNECT'], // connection exception
  ['28', 'AUTH'], // invalid authorization specification
]

/** pg gives the errors of its own timeouts no code. This is that of a pool whose connections have all stayed in use. */
const POOL_TIMEOUT_MESSAGE = 'timeout exceeded when trying to connect'
const TIMEOUT_MESSAGES = [POOL_TIMEOUT_MESSAGE, 'Connection terminated due to connection timeout', 'Query read timeout']

export function isServerError(error: unknown): boolean {
  return error instanceof Object && 'severity' in error
}

export function isPoolTimeout(error: unknown): boolean {
  return getErrorMessage(error) === POOL_TIMEOUT_MESSAGE
}

/** The cause of a call that has failed because all connections of the pool were in use. */
export class FullPoolError extends Error {
  readonly code = 'TIMEOUT'

  constructor(waitedMs: number) {
    super(`the pool had no connection within ${Math.round(waitedMs)} ms`)
  }
}

export function closedError(key: api.LockKey): RedlockClosedError {
  const { message, detail } = couldNotLock(key, 'this PostgresLockProvider is closed or shutting down')
  return new RedlockClosedError(message, { detail, key })
}

/** @param isLocal whether the holder is a call of the same provider */
export function contendedError(key: api.LockKey, attempts: number, isLocal: boolean): LockContendedError {
  const reason = isLocal
    ? 'earlier calls of this process hold it or are waiting for it'
    : 'held by another session in Postgres'
  const { message, detail } = couldNotLock(key, reason, reason + formatAttempts(attempts))
  return new LockContendedError(message, { detail, key, attempts })
}

export function unavailableError(key: api.LockKey, attempts: number, cause: CodedError): QuorumUnavailableError {
  const vote: api.Vote = Object.freeze({
    node: NODE_NAME,
    vote: 'faulted',
    code: getVoteCode(cause),
    message: redactErrorMessage(cause, getErrorMessage(cause)),
  })
  const votes = [vote]

  const isPoolFull = cause instanceof FullPoolError
  const problem = isPoolFull ? 'all connections of the Postgres pool are in use' : 'Postgres is unavailable'
  const explanation = `${problem}${formatAttempts(attempts)} (${formatVotes(votes)})`
  const { message, detail } = couldNotLock(key, isPoolFull ? problem : problem + formatCauses(votes), explanation)
  return new QuorumUnavailableError(message, { detail, key, attempts, votes, cause })
}

function getVoteCode(error: CodedError): api.VoteCode {
  const code = String(error.code)

  if (code === 'TIMEOUT' || code === 'NOT_MASTER') return code
  if (!isServerError(error)) return TIMEOUT_MESSAGES.includes(error.message) ? 'TIMEOUT' : 'CONNECT'
  return VOTE_CODES_BY_SQLSTATE.find(([prefix]) => code.startsWith(prefix))?.[1] ?? 'PROTOCOL'
}
