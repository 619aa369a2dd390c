// Makes a source of a `FallbackProvider`.
//
// The provider may be the user's own, so it is only used as types/fallback.ts promises. In particular, a callback runs
// inside the provider's `withLock`, which sees its result or error and decides how the lock ends. The providers of this
// package take the same path, since users can subclass or wrap them.

import { AsyncLocalStorage } from 'node:async_hooks'
import { LockLostError } from '../errors/classes'
import { closedError, notTransferableError } from '../errors/messages'
import type { Emitter } from '../events/emitter'
import { LockHandle } from '../lock/handle'
import { PendingCalls } from '../lock/pending-calls'
import type { Grant, LockCallback, LockSource } from '../lock/source'
import { hasCallback, type LockRequest, type Settings } from '../options/options'
import { BaseRedlock } from '../redlock'
import { BEGIN_SHUTDOWN, DRAIN } from '../runtime/symbols'
import type { AcquireOptions, CloseOptions, FallbackCallOptions, FallbackProvider, Lock, Stats } from '../types'

/** A fallback, with the additional members that the providers of this package have. */
interface Provider extends FallbackProvider {
  stats?(): Pick<Stats, 'held'>
  [BEGIN_SHUTDOWN]?(waitLimitMs: number): void
  [DRAIN]?(): void
}

export class ProviderSource implements LockSource {
  isDraining = false

  readonly #provider: Provider
  readonly #settings: Settings
  readonly #emitter: Emitter
  /** The calls that are waiting for the provider, which may ignore their signals. */
  readonly #pending = new PendingCalls()

  /** The settings and the emitter are those of the `FallbackLock`. */
  constructor(provider: FallbackProvider, settings: Settings, emitter: Emitter) {
    this.#provider = provider
    this.#settings = settings
    this.#emitter = emitter
  }

  /** Only a Redlock takes `limit` and `maxHold`. */
  get takesAllOptions(): boolean {
    return this.#provider instanceof BaseRedlock
  }

  get heldCount(): number {
    return this.#provider.stats?.().held ?? 0
  }

  get waitingCount(): number {
    return this.#pending.count
  }

  async acquire(request: LockRequest): Promise<Grant> {
    if (this.isDraining) throw closedError('lock', request.key)

    return await this.#pending.run(request, async (progress) => {
      const { signal, detach } = progress
      // Our own providers limit their waits themselves. Another one does not say what it is waiting for.
      progress.isBlocked = this.#provider[BEGIN_SHUTDOWN] === undefined
      const grant = await this.#ask(request, signal)

      // If the call has been cancelled in the meantime, nobody will receive the lock.
      if (signal.aborted) await grant.discard(signal.reason)
      detach()
      return grant
    })
  }

  limitWaits(limitMs: number): void {
    this.#provider[BEGIN_SHUTDOWN]?.(limitMs)
    this.#pending.limitWaits(limitMs)
  }

  drain(): void {
    this.isDraining = true
    this.#provider[DRAIN]?.()
    this.#pending.rejectAll(closedError)
  }

  async close(options: CloseOptions): Promise<void> {
    await this.#provider.close?.(options)
  }

  async #ask(request: LockRequest, signal: AbortSignal): Promise<Grant> {
    const { key, ttl, method, holdOptions } = request
    const options = this.#createOptions(request, signal)
    if (!hasCallback(method))
      return this.#adoptOrDiscard(grantFromAcquire(await this.#provider.acquire(key, ttl, options)))

    const { throwIfLost, holdForTtl } = holdOptions
    return grantFromWithLock((callback) =>
      this.#provider.withLock(key, ttl, (lock) => callback(this.#adopt(lock)), { throwIfLost, holdForTtl, ...options }),
    )
  }

  /** A provider may reject an option that it does not know, so it gets each optional one only if it matters. */
  #createOptions({ retry, renew, holdOptions }: LockRequest, signal: AbortSignal): FallbackCallOptions {
    const { wait } = retry ?? this.#settings.retry
    const options: FallbackCallOptions & Pick<AcquireOptions, 'maxHold' | 'limit'> = { wait, renew, signal }
    if (holdOptions.shared) options.shared = true

    if (this.takesAllOptions) {
      options.maxHold = holdOptions.maxHold
      if (holdOptions.limit > 1) options.limit = holdOptions.limit
    }
    return options
  }

  /** A lock that cannot be marked, such as a frozen one, never reaches the caller who would have released it. */
  async #adoptOrDiscard(grant: Grant): Promise<Grant> {
    try {
      this.#adopt(grant.lock)
      return grant
    } catch (error) {
      await grant.discard(error)
      throw error
    }
  }

  /** Marks a lock of the provider as degraded, and has the `FallbackLock` report its loss. */
  #adopt(lock: Lock): Lock {
    Object.defineProperty(lock, 'degraded', { value: true })
    // A sealed lock cannot get this method, but is still of use to a caller who does not need it.
    Reflect.defineProperty(lock, 'transfer', { value: refuseTransfer })
    // The nodes' fencing tokens are positive, so every store refuses this one.
    if (this.#settings.native.fencing) Object.defineProperty(lock, 'fencingToken', { value: -1 })

    const lease = LockHandle.getLease(lock)
    if (lease !== undefined) lease.borrower = this.#emitter
    else if (this.#emitter.isLossWatched) this.#watchSignal(lock)
    return lock
  }

  /**
   * A lock of the user's own making reports its loss only through its signal. We read that only if somebody listens,
   * because a lock may take it to mean that its holder is watching, and then not warn of the loss.
   */
  #watchSignal({ key, id, signal }: Lock): void {
    if (!(signal instanceof AbortSignal)) return

    const report = () => {
      if (!(signal.reason instanceof LockLostError) || signal.reason.reason === 'released') return

      const loss = { key, id, reason: signal.reason.reason }
      this.#emitter.publishLoss(loss)
      this.#emitter.emit('lost', loss)
    }
    signal.addEventListener('abort', report, { once: true })
  }
}

/** The method `transfer` of a degraded lock. Even if its provider has tickets, the receiver would ask the nodes. */
async function refuseTransfer(this: Lock): Promise<never> {
  throw notTransferableError(this.key, 'it was granted by the fallback, and only the nodes can store a ticket')
}

/** The caller of `acquire` ends the lock, so all that is left to do here is to give back one that came too late. */
function grantFromAcquire(lock: Lock): Grant {
  const release = async () => lock.release()

  return {
    lock,
    hasEnded: false,
    run: <T>(fn: LockCallback<T>) => (async () => fn(lock))().finally(release),
    discard: () => release().catch(() => {}),
  }
}

/**
 * Starts the provider's `withLock`, and resolves as soon as that calls back. The provider then waits inside its call,
 * until the grant is either run or discarded.
 */
function grantFromWithLock(withLock: (callback: LockCallback<unknown>) => Promise<unknown>): Promise<Grant> {
  return new Promise((resolve, reject) => {
    /** Known once the grant has been run or discarded. A provider that retries its callback gets to it directly. */
    let work: LockCallback<unknown> | undefined

    const offer = (lock: Lock) =>
      new Promise((resolveCallback, rejectCallback) => {
        const runInProviderContext = AsyncLocalStorage.snapshot()

        resolve({
          lock,
          get hasEnded() {
            return LockHandle.getLease(lock)?.hasEnded === true
          },
          run<T>(fn: LockCallback<T>) {
            work = fn
            resolveCallback((async () => runInProviderContext(fn, lock))())
            return call as Promise<T>
          },
          discard(reason) {
            work = () => Promise.reject(reason)
            rejectCallback(reason)
            return call.catch(() => {})
          },
        })
      })

    // The async wrapper turns a synchronous exception into a rejection.
    const call = (async () => withLock((lock) => (work ?? offer)(lock)))()

    // Once the provider has called back, neither outcome has any effect here.
    call.then(() => work ?? reject(new Error('its withLock() has resolved without calling fn')), reject)
  })
}
