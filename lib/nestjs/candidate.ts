// Runs the campaign of one provider with @LeaderElection: it calls runAsLeader() on the provider's behalf, and turns
// the start and the end of each term into calls of the provider's hooks.

import { once } from 'node:events'
import { BaseLockProvider } from '../calls/base-lock-provider'
import { isCausedByAbort, sleepUnlessAborted } from '../calls/leader-election'
import { LockLostError, RedlockClosedError } from '../errors/classes'
import { LockHandle } from '../lock/handle'
import type { Redlock } from '../redlock'
import { systemClock, withTimeout } from '../runtime/clock'
import { unwrapProxy } from '../runtime/control'
import { CAMPAIGNS } from '../runtime/symbols'
import { getErrorMessage } from '../runtime/warnings'
import type { Lock } from '../types'
import type { Election } from './declarations'
import type { LeadershipHooks } from './decorator-types'
import { type ProvidedRedlock, resolveTtl } from './discovery'
import type { InstanceLog } from './logger'
import { TermLog } from './term-log'

/** What a candidate needs from the registration of its Redlock. */
export interface CandidateContext {
  redlock: ProvidedRedlock & Pick<Redlock, 'runAsLeader'>
  /** How long the hooks may go on after the end of their term. It is the module's `shutdownTimeout`. */
  stopTimeoutMs: number
  log: InstanceLog
}

/**
 * A provider that takes part in an election.
 *
 * Every term ends in the same way, whether the lock was lost, a hook has failed or the application is shutting down:
 * the lock's signal aborts, `onLeadershipLost` is called, and the lock is released once both hooks have settled. That
 * wait has a timeout, because a hook that hangs would otherwise keep every other process from leading. The lock is then
 * left to expire, since the hook may be in the middle of a write.
 */
export class Candidate {
  readonly #hooks: LeadershipHooks
  readonly #election: Election
  readonly #context: CandidateContext
  readonly #log: TermLog

  #campaign: Promise<void> | undefined
  /** Ends the campaign for good. */
  readonly #stop = new AbortController()
  /** Ends the current call of `runAsLeader()`, which aborts the signal of its lock but keeps the lock held. */
  #resign = new AbortController()
  /** Resolves when the hooks of the latest term have settled, or their time is up. */
  #term: Promise<void> | undefined
  /** Resolves when the hooks of the latest term have settled, which is later than `#term` if they have timed out. */
  #runningHooks: Promise<unknown> | undefined

  constructor(hooks: LeadershipHooks, election: Election, context: CandidateContext) {
    this.#hooks = hooks
    this.#election = election
    this.#context = context
    this.#log = new TermLog(election, context.log, systemClock)
  }

  /** Campaigns until `stop()` is called or the Redlock is closed. A second call does nothing. */
  start(): void {
    if (this.#campaign !== undefined) return

    // The metrics must also show the candidate while it pauses after a failure. A test's mock has none.
    const instance = unwrapProxy(this.#context.redlock)
    const leave = instance instanceof BaseLockProvider ? instance[CAMPAIGNS]?.standBy(this.#election.key) : undefined
    this.#campaign = this.#runCampaign().finally(leave)
  }

  /** Ends the campaign, and resolves when the provider has stopped acting as the leader or its time is up. */
  async stop(): Promise<void> {
    this.#stop.abort()
    this.#resign.abort()
    await this.#term
  }

  /** It never rejects. */
  async #runCampaign(): Promise<void> {
    const { redlock } = this.#context
    const { key } = this.#election
    const lead = (lock: Lock) => {
      this.#term = this.#serveTerm(lock)
      return this.#term
    }

    while (!this.#stop.signal.aborted) {
      this.#resign = new AbortController()

      try {
        await redlock.runAsLeader(key, resolveTtl(this.#election, redlock), lead, { signal: this.#resign.signal })
      } catch (error) {
        if (error instanceof RedlockClosedError && error.key === key) return
        this.#resign.abort()
        this.#log.onFailedCampaign(error)
      }

      // A hook has failed or has released the lock. The pause gives another process the chance to take over.
      await this.#runningHooks
      await sleepUnlessAborted(systemClock, this.#stop.signal)
    }
  }

  async #serveTerm(lock: Lock): Promise<void> {
    if (lock.signal.aborted) return
    this.#log.onBegin()

    // Resigning aborts the lock's signal too, except in a test whose mock of `runAsLeader` ignores that option.
    const termEnded = once(lock.signal, 'abort', { signal: this.#resign.signal }).catch(() => {})
    const acquiredHook = this.#callHook(lock, () => this.#hooks.onLeadershipAcquired(lock))
    await termEnded
    this.#log.onEnd(this.#explainEnd(lock))

    // The first hook may still be running, and may even be a loop that only this one ends.
    const lostHook = this.#callHook(lock, () => this.#hooks.onLeadershipLost?.())
    this.#runningHooks = Promise.all([acquiredHook, lostHook])

    try {
      await withTimeout(this.#context.stopTimeoutMs, this.#runningHooks, 'did not stop')
    } catch (error) {
      this.#resign.abort()
      this.#log.onOverrun(`${getErrorMessage(error)} of the end of its term. Its lock is no longer renewed`)
      LockHandle.findLease(lock)?.detach(this.#runningHooks)
    }
  }

  /** Reports a failure at once, since the other hook may never settle. It never rejects. */
  async #callHook(lock: Lock, hook: () => unknown): Promise<void> {
    try {
      await hook()
    } catch (error) {
      if (isCausedByAbort(error, lock)) return

      this.#log.onFailure(error)
      this.#resign.abort()
    }
  }

  #explainEnd({ signal }: Lock): string {
    if (signal.reason instanceof LockLostError) return 'it has lost the lock'

    const isShutdown = this.#stop.signal.aborted || signal.reason instanceof RedlockClosedError
    return isShutdown ? 'the application is shutting down' : 'it has stepped down'
  }
}
