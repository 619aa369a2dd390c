// Writes the log of a Redlock: changes of a node's state, switches between nodes and fallback, lost locks, calls that got no lock from
// either, and warnings.

import { Logger } from '@nestjs/common'
import { setTimeout } from '../clock'
import { ACQUIRE_FAILED, callListener, WARNED } from '../emitter'
import { QuorumUnavailableError } from '../errors/classes'
import { formatKeys } from '../errors/messages'
import { escapeControlChars } from '../format'
import { formatFault, formatVotes } from '../votes'
import { DEFAULT_NAME } from './tokens'

/** Writes for one Redlock, to Nest's own logger unless the module got another. With `false`, it writes nothing. */
export function logOf(name, logger = Logger) {
  const context = name === DEFAULT_NAME ? 'Redlock' : `Redlock:${name}`
  // It returns what the logger returns: the emitter reports a promise that rejects.
  const write = (level) => (text) => (logger ? logger[level](escapeControlChars(text), context) : undefined)
  return { log: write('log'), warn: write('warn') }
}

/** Listens to a new instance. Its nodes are not connected yet, so the log of a start shows whether they are up. */
export function attachLogger(redlock, { log, warn }) {
  redlock.on('nodeUp', ({ node }) => log(`node ${node} is up`))
  redlock.on('nodeDown', ({ node, state, error }) => warn(`node ${node} is ${state}: ${formatFault(error)}`))
  redlock.on('degraded', ({ degraded, cause }) =>
    degraded
      ? warn(`no quorum of nodes, so calls use their fallback from now on: ${formatVotes(cause.votes)}`)
      : log('a quorum of nodes votes again'),
  )
  redlock.on('lost', ({ key, reason }) => {
    const why = reason === 'closed' ? 'it was not released before the timeout of close()' : reason
    return warn(`lost the lock ${formatKeys(key)}: ${why}`)
  })
  redlock.on(WARNED, warn)
  const refused = refusalLog(warn)
  redlock.on(ACQUIRE_FAILED, (error) => refused(error, isOutage(redlock, error) ? OUTAGE : String(error.key)))
}

/** An ACL may deny a few keys only. */
function isOutage(redlock, error) {
  if (!(error instanceof QuorumUnavailableError)) return false
  return !error.votes.some(({ code }) => code === 'NOPERM') || !hasQuorum(redlock)
}

function hasQuorum(redlock) {
  const { nodes, quorum } = redlock.stats()
  return nodes.filter(({ state }) => state === 'up').length >= quorum
}

const EVERY_MS = 10_000

/** Stands for all keys while no quorum votes. */
const OUTAGE = Symbol('outage')

/** Writes at most one line in ten seconds for each key. The error of the last call names the holder. */
function refusalLog(warn) {
  /** The calls since the last line, by key. */
  const refused = new Map()
  const write = (key, calls, error) => {
    refused.set(key, { calls: 0 })
    setTimeout(() => next(key), EVERY_MS).unref()
    return warn(`${calls === 1 ? 'a call' : `${calls} calls`} got no lock: ${error.message}`)
  }
  const next = (key) => {
    const { calls, error } = refused.get(key)
    refused.delete(key)
    if (calls > 0) callListener(ACQUIRE_FAILED, () => write(key, calls, error))
  }
  return (error, key) => {
    const since = refused.get(key)
    if (since === undefined) return write(key, 1, error)
    Object.assign(since, { calls: since.calls + 1, error })
    return undefined
  }
}
