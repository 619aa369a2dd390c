// The source of a Redlock. It passes requests on to the engine, and adds what `tryWithLock()` needs when several nodes
// vote.
//
// A refusal alone does not prove that anybody holds the lock. For example, three processes may each get the vote of one
// node, and if all three skipped the work, it would never be done. So a call is skipped only once a quorum of nodes
// names the same holder. Until then it retries, with exponential backoff and full jitter.

import { clearSplitVote, isContention, isSplitVote, QuorumUnavailableError } from '../errors/classes'
import { closedError } from '../errors/messages'
import { quorumNamesHolder } from '../errors/votes'
import { PendingCalls } from '../lock/pending-calls'
import type { Grant, LockSource } from '../lock/source'
import { getRetryPeriodMs, type LockRequest, type Settings, withWait } from '../options/options'
import type { CloseOptions } from '../types'
import type { Engine } from './engine'

/**
 * The upper bound of the delay between two attempts doubles from the first of these values to the second. The actual
 * delay is random, so that one of the competing calls eventually has the nodes to itself.
 */
const INITIAL_BACKOFF_MS = 4
const MAX_BACKOFF_MS = 200

export class QuorumSource implements LockSource {
  readonly #engine: Engine
  readonly #settings: Settings
  /** The calls that are between two attempts, which the engine does not know about. */
  readonly #pending = new PendingCalls()

  constructor(engine: Engine, settings: Settings) {
    this.#engine = engine
    this.#settings = settings
  }

  get isDraining(): boolean {
    return this.#engine.isDraining
  }

  acquire(request: LockRequest): Promise<Grant> {
    return request.method === 'tryWithLock' ? this.#retryUntilConclusive(request) : this.#engine.acquire(request)
  }

  tryAcquire(request: LockRequest): Promise<Grant | null> {
    return this.#engine.tryAcquire(request)
  }

  drain(): void {
    this.#engine.drain()
    this.#pending.rejectAll(closedError)
  }

  close(options: CloseOptions): Promise<void> {
    return this.#engine.close(options)
  }

  /** A call without a wait of its own never waits for a holder, but it does outlast a short outage. */
  async #retryUntilConclusive(request: LockRequest): Promise<Grant> {
    const { clock } = this.#settings
    const { hasOwnWait } = request
    const periodMs = getRetryPeriodMs(request, this.#settings)

    // For a call with its own wait, the retry period begins only when that wait has ended inconclusively.
    let deadline = hasOwnWait ? undefined : clock.now() + periodMs
    let attempt = request

    for (let backoffMs = INITIAL_BACKOFF_MS; ; backoffMs = Math.min(2 * backoffMs, MAX_BACKOFF_MS)) {
      try {
        return await this.#engine.acquire(attempt)
      } catch (error) {
        const isInconclusive = isSplitVote(error) || (!hasOwnWait && error instanceof QuorumUnavailableError)
        if (!isInconclusive) throw error
        deadline ??= clock.now() + periodMs

        if (isContention(error) && (await this.#pause(request, () => this.#confirmHolder(request)))) {
          clearSplitVote(error)
          throw error
        }
        if (clock.now() >= deadline) throw error
      }

      const delayMs = Math.ceil(backoffMs * Math.random())
      await this.#pause(request, () => new Promise<void>((resolve) => clock.after(delayMs, resolve)))
      attempt = withWait(request, this.#settings, 0)
    }
  }

  /** Runs a step between two attempts, in such a way that the call's signal and `close()` can end it there too. */
  #pause<T>(request: LockRequest, step: () => Promise<T>): Promise<T> {
    return this.isDraining ? Promise.reject(closedError('lock', request.key)) : this.#pending.run(request, step)
  }

  /**
   * Whether a quorum of nodes names the same holder for one of the keys. An attempt may end before the slow nodes have
   * named the holder, whereas an inspection waits for them.
   */
  async #confirmHolder(request: LockRequest): Promise<boolean> {
    // An inspection sees only one permit of a semaphore, and the others may be free.
    if (request.rareOptions.limit > 1) return false

    for (const key of [request.keys ?? request.key].flat()) {
      const inspections = await this.#engine.inspect(key)
      const votes = inspections.map(({ id, shared }) => ({ holder: shared ? `${id} shared` : id }))
      if (quorumNamesHolder(votes, this.#settings.native.quorum)) return true
    }
    return false
  }
}
