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
  if (code === '57014') return 'TIMEOUT' // the SQLSTATE `query_canceled`, as after a `statement_timeout`
  if (code.startsWith('28')) return 'AUTH' // the SQLSTATE class "invalid authorization specification"
  return 'CONNECT'
}
