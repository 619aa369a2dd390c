// Writes the events of a Redlock to Nest's log: nodes that go up or down, switches to and from the fallback, lost
// locks, warnings, and calls that got no lock. The last kind can come in floods, so it is throttled.

import { Logger, type LoggerService } from '@nestjs/common'
import { type LockError, QuorumUnavailableError } from '../errors/classes'
import { escapeControlChars } from '../errors/describe'
import { formatFault } from '../errors/faults'
import { formatLock } from '../errors/messages'
import { formatVotes } from '../errors/votes'
import { callListener } from '../events/emitter'
import type { Redlock } from '../redlock'
import { snapshotAsyncContext } from '../runtime/async-context'
import { now, systemClock } from '../runtime/clock'
import { PARTS } from '../runtime/symbols'
import { DEFAULT_NAME } from './tokens'

/**
 * Writes one line, with the stack trace below it if there is one, and returns whatever the user's logger returns.
 * Listeners pass that result on, so that the emitter can report an asynchronous logger whose promise rejects.
 */
export type WriteLog = (message: string, stack?: string) => unknown

/** The log of one Redlock instance. */
export interface InstanceLog {
  log: WriteLog
  warn: WriteLog
}

/**
 * Creates a log that writes to Nest's own logger, unless the module was given another one. With `false`, it writes
 * nothing.
 */
export function createLog(name: string, logger: LoggerService | false = Logger): InstanceLog {
  const context = name === DEFAULT_NAME ? 'Redlock' : `Redlock:${name}`
  const createWriter = (level: keyof InstanceLog): WriteLog => {
    return (message, stack) => {
      const lines = [message, ...(stack?.split('\n').map((line) => `  ${line}`) ?? [])]
      return logger ? logger[level](lines.map(escapeControlChars).join('\n'), context) : undefined
    }
  }

  return { log: createWriter('log'), warn: createWriter('warn') }
}

/**
 * Logs the events of a new instance. Its nodes have not connected yet, so the start-up log shows whether each one is
 * up.
 */
export function attachLogger(redlock: Redlock, { log, warn }: InstanceLog): void {
  redlock.on('nodeUp', ({ node }) => log(`node ${node} is up`))
  redlock.on('nodeDown', ({ node, state, error }) => {
    // The code of a quarantine would only repeat the state.
    const reason = state === 'quarantined' ? error?.message : formatFault(error ?? {})
    return warn(`node ${node} is ${state}: ${reason}`)
  })

  redlock.on('degraded', ({ degraded, cause }) => {
    if (!degraded) return log('a quorum of nodes votes again')
    return warn(`no quorum of nodes, so calls use their fallback from now on: ${formatVotes(cause?.votes ?? [])}`)
  })

  redlock.on('lost', (loss) => {
    const { reason } = loss
    const explanation = reason === 'closed' ? 'it was not released before the timeout of close()' : reason
    return warn(`lost the lock ${formatLock(loss)}: ${explanation}`)
  })

  const { emitter } = redlock[PARTS]()
  emitter.observe('warning', warn)

  const failures = createFailureLog(warn)
  emitter.observe('failure', (error) =>
    failures.add(error, concernsAllKeys(redlock, error) ? OUTAGE : String(error.key)),
  )
  emitter.observe('closed', failures.stopThrottling)
}

/**
 * Whether the error concerns all keys rather than only the call's own. An ACL may deny access to just a few keys, so
 * `NOPERM` counts as an outage only if too few nodes vote.
 */
function concernsAllKeys(redlock: Redlock, error: LockError): boolean {
  if (!(error instanceof QuorumUnavailableError)) return false
  return !error.votes.some(({ code }) => code === 'NOPERM') || !redlock.stats().hasQuorum
}

const THROTTLE_MS = 10_000

/** While no quorum can vote, the failures of all keys are throttled together under this key. */
const OUTAGE = Symbol('outage')

type ThrottleKey = string | typeof OUTAGE

/** The failures of one key since its last line in the log. */
interface SuppressedFailures {
  /** When that line was written, and when the latest of them has failed. */
  readonly since: number
  lastFailedAt: number
  count: number
  /** Absent until a failure is suppressed, so that an error which has been logged can be garbage-collected. */
  lastError?: LockError
}

interface FailureLog {
  add(error: LockError, key: ThrottleKey): unknown
  /**
   * Writes the counts that are not due yet, and each later failure at once, because the process may end at any moment.
   */
  stopThrottling(): void
}

/**
 * Creates a log for calls which got no lock. While it throttles, it writes at most one line per key every ten seconds.
 * The first failure is logged at once. Later ones are counted, and summed up with the detail of the most recent error,
 * which names the holder.
 */
function createFailureLog(warn: WriteLog): FailureLog {
  const throttled = new Map<ThrottleKey, SuppressedFailures>()
  let isThrottling = true

  // A timer keeps the async context in which it was set, and with it the refused request and its body.
  const runOutsideRequest = snapshotAsyncContext()

  const write = (error: LockError) => warn(`a call got no lock: ${error.detail}`)
  const beginPeriod = (key: ThrottleKey) => throttled.set(key, { since: now(), lastFailedAt: now(), count: 0 })

  function throttle(key: ThrottleKey): void {
    beginPeriod(key)

    const end = () => (flush(key) ? throttle(key) : throttled.delete(key))
    runOutsideRequest(() => systemClock.after(THROTTLE_MS, end, { unref: true }))
  }

  /** Writes the key's suppressed failures, and returns whether there were any. */
  function flush(key: ThrottleKey): boolean {
    const suppressed = throttled.get(key) as SuppressedFailures
    const { lastError } = suppressed
    if (lastError === undefined) return false

    beginPeriod(key)
    // This may run in a timer, where an error of the user's logger would end the process.
    callListener('failure', () => warn(`${summarize(suppressed)}: ${lastError.detail}`))
    return true
  }

  return {
    add(error, key) {
      if (!isThrottling) return write(error)

      const suppressed = throttled.get(key)
      if (suppressed === undefined) {
        throttle(key)
        return write(error)
      }

      suppressed.count += 1
      suppressed.lastError = error
      suppressed.lastFailedAt = now()
      return undefined
    },
    stopThrottling() {
      isThrottling = false
      for (const key of throttled.keys()) flush(key)
    },
  }
}

/** The summary may come after the trouble has ended, so without its times, it would read as a new outage. */
function summarize({ count, since, lastFailedAt }: SuppressedFailures): string {
  const secondsSince = (time: number) => Math.round((now() - time) / 1000)
  const period = `in the last ${Math.max(1, secondsSince(since))} s`
  const latest = `${secondsSince(lastFailedAt)} s ago`

  if (count === 1) return `a call got no lock ${period} (${latest})`
  return `${count} calls got no lock ${period} (the latest ${latest})`
}
