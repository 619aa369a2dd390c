// Leader election on top of `withLock()`, for `runAsLeader()`. The leader is the process that holds the lock, and the
// other candidates wait in the lock's queue without a deadline. A term lasts as long as the user's callback runs, so
// the lock is never released while the callback may still be acting as the leader.

import { isContention, isOutage, LockLostError, QuorumUnavailableError } from '../errors/classes'
import { closedError } from '../errors/messages'
import {
  MAX_MS,
  validateAbortSignal,
  validateCallback,
  validateFunction,
  validateKnownOptions,
  validateObject,
  validateTtl,
} from '../errors/validate'
import { countVotes } from '../errors/votes'
import { LockHandle } from '../lock/handle'
import { isInterrupted } from '../lock/signal'
import type { LockCallback } from '../lock/source'
import { validateKey } from '../options/keys'
import { parseRequest } from '../options/request'
import { type AbortSignalLike, getAbortReason, listenForAbort, stopListeningForAbort } from '../runtime/abort-listeners'
import type { Clock } from '../runtime/clock'
import type { ElectionStats, Lock } from '../types'
import type { CallContext } from './context'
import { runWithLock } from './with-lock'

/** The delay before the next campaign, after a call has failed in spite of its infinite wait. */
const RETRY_DELAY_MS = 1000

/** The options of a term. */
const TERM_OPTIONS = ['wait', 'maxHold', 'signal'] as const

/** How far a chain of `cause`s is followed, since it may be cyclic. */
const MAX_CAUSE_DEPTH = 10

/** A running call of `runAsLeader()`. */
interface Campaign {
  readonly key: string
  readonly ttl: number
  /** Ends the campaign, on behalf of the caller's signal or of `close()`. */
  readonly stop: AbortController
  /** The caller's signal while we listen to it. `listenForAbort()` maintains this field. */
  signal: AbortSignalLike | null
  /** Whether a request for the lock is pending. */
  isWaiting: boolean
  /** The lock of the latest term, which may have ended. */
  lock: Lock | null
  /** Cancels the timer by which the latest term keeps the process alive. */
  cancelKeepAlive?: () => void
}

/** The running calls of `runAsLeader()` of one instance. */
export class Campaigns {
  readonly #context: CallContext
  readonly #campaigns = new Set<Campaign>()
  /** See {@link standBy}. */
  readonly #standbys = new Set<{ readonly key: string }>()
  #isStopped = false

  constructor(context: CallContext) {
    this.#context = context
  }

  async run(
    key: string,
    ttl: number,
    fn: LockCallback<unknown>,
    options: { signal?: AbortSignal | undefined },
  ): Promise<void> {
    validateKey(key)
    validateTtl(ttl, this.#context.settings.maxTtl)
    validateFunction('fn', fn, 'be a function, as in runAsLeader(key, ttl, fn, options)')
    validateCallback(fn)
    validateKnownOptions('options', validateObject('options', options), ['signal'])

    const { signal } = options
    if (signal !== undefined && validateAbortSignal('signal', signal).aborted) return
    if (this.#isStopped || this.#context.source.isDraining) throw closedError('lock', key)

    const stop = new AbortController()
    const campaign: Campaign = { key, ttl, stop, signal: null, isWaiting: false, lock: null }
    if (signal !== undefined) listenForAbort(signal, campaign, () => stop.abort(getAbortReason(signal)))
    this.#campaigns.add(campaign)

    try {
      await runCampaign(this.#context, campaign, fn)
    } finally {
      stopListeningForAbort(campaign)
      this.#campaigns.delete(campaign)
    }
  }

  /** Lists an election even between two calls of `run()`, until the returned function is called. */
  standBy(key: string): () => void {
    const standby = { key }
    this.#standbys.add(standby)
    return () => this.#standbys.delete(standby)
  }

  listElections(): ElectionStats[] {
    const elections = new Map<string, ElectionStats>()
    for (const { key } of [...this.#standbys, ...this.#campaigns])
      elections.set(key, { key, isLeader: false, waiting: 0 })

    for (const { key, lock, isWaiting } of this.#campaigns) {
      const election = elections.get(key) as ElectionStats
      election.isLeader ||= lock?.isHeld === true
      election.waiting += Number(isWaiting)
    }
    return [...elections.values()]
  }

  /** Ends all campaigns for good, and asks the leaders to stop. */
  stopAll(): void {
    this.#isStopped = true
    for (const { key, stop } of this.#campaigns) stop.abort(closedError('keep the leadership of', key))
  }

  /** Lets the process end although a leader hangs, because the instance has closed. */
  close(): void {
    for (const { cancelKeepAlive } of this.#campaigns) cancelKeepAlive?.()
  }
}

/** Campaigns for the leadership, term after term, until it is stopped or `fn` ends a term of its own accord. */
async function runCampaign(context: CallContext, campaign: Campaign, fn: LockCallback<unknown>): Promise<void> {
  const { settings, emitter } = context
  const { clock } = settings
  const { key, ttl } = campaign
  const stop = campaign.stop.signal

  for (let isFirstAttempt = true; !stop.aborted; isFirstAttempt = false) {
    let isElected = false
    const term = (lock: Lock) => {
      isElected = true
      campaign.isWaiting = false
      campaign.lock = lock
      return serveTerm(lock, fn, campaign, clock)
    }

    try {
      // A call without a deadline never reports why it is waiting. The first attempt therefore does not wait, which
      // brings wrong settings, or other data under the key, to light.
      const method = isFirstAttempt ? 'tryWithLock' : 'withLock'
      const options = { wait: isFirstAttempt ? 0 : Infinity, maxHold: Infinity, signal: stop }
      const request = parseRequest(settings, method, key, ttl, options, TERM_OPTIONS)

      campaign.isWaiting = true
      const hasResigned = await runWithLock(context, { ...request, isLeadership: true }, term)
      if (hasResigned) return
    } catch (error) {
      campaign.isWaiting = false
      if (isElected) throw error
      if (stop.aborted) return
      if (!(error instanceof QuorumUnavailableError || isContention(error))) throw error

      if (!isFirstAttempt) await sleepUnlessAborted(clock, stop)
      else if (isOutage(error) || countVotes(error.votes, 'faulted', 'NOPERM') > 0)
        emitter.warn('LEADER', `this process cannot become the leader yet, and keeps trying: ${error.detail}`)
    }
  }
}

/** Runs `fn` as the leader. Resolves with true if `fn` has resigned, by returning or by releasing the lock. */
async function serveTerm(lock: Lock, fn: (lock: Lock) => unknown, campaign: Campaign, clock: Clock): Promise<boolean> {
  const stop = campaign.stop.signal
  const lease = LockHandle.getLease(lock)
  lease.owner = 'a leader election'

  const subscription = { signal: null }
  const interrupt = () => lease.interrupt(getAbortReason(stop))
  listenForAbort(stop, subscription, interrupt)
  if (stop.aborted) interrupt()

  // A held lock does not keep the process alive, and `fn` may be waiting for nothing but its signal.
  campaign.cancelKeepAlive = clock.after(MAX_MS, () => {})

  try {
    await fn(lock)
    return !isInterrupted(lock.signal)
  } catch (error) {
    if (isCausedByAbort(error, lock)) return !isInterrupted(lock.signal)
    throw error
  } finally {
    campaign.cancelKeepAlive()
    stopListeningForAbort(subscription)
  }
}

/** The properties that we read from a thrown value, which can be anything. */
type ErrorLike = { name?: unknown; cause?: unknown } | null | undefined

/**
 * Whether an error only says that the lock's signal has aborted. Depending on the API, that is the signal's reason
 * itself, an error with a conventional name, or an error that has one of these as its cause.
 */
export function isCausedByAbort(error: unknown, { signal, key }: Pick<Lock, 'signal' | 'key'>): boolean {
  if (!signal.aborted) return false

  let current = error as ErrorLike
  for (let depth = 0; depth < MAX_CAUSE_DEPTH && current !== undefined; depth += 1) {
    const isAbortError = current?.name === 'AbortError' || current?.name === 'CanceledError'
    const isLoss = current instanceof LockLostError && current.key === key
    if (current === signal.reason || isAbortError || isLoss) return true

    current = current?.cause as ErrorLike
  }
  return false
}

/** Resolves after the retry delay, or as soon as `stop` aborts. */
export function sleepUnlessAborted(clock: Clock, stop: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    const wake = () => {
      cancelTimer()
      stop.removeEventListener('abort', wake)
      resolve()
    }

    const cancelTimer = clock.after(RETRY_DELAY_MS, wake)
    stop.addEventListener('abort', wake)
    if (stop.aborted) wake()
  })
}
