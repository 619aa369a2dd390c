// Everything that an instance reports by itself: events, warnings, and the calls that got no lock.

import { EventEmitter } from 'node:events'
import { isPromise } from 'node:util/types'
import { invalidArgValue } from '../errors/arguments'
import type { LockContendedError, QuorumUnavailableError, RedlockClosedError } from '../errors/classes'
import { validateFunction } from '../errors/validate'
import { unwrapProxy } from '../runtime/control'
import { getErrorMessage, warn } from '../runtime/warnings'
import type { Stats } from '../types'
import { channels, publishLost } from './diagnostics'
import type { RedlockEvents } from './types'

const PUBLIC_EVENTS: readonly (keyof RedlockEvents)[] = ['lost', 'nodeDown', 'nodeUp', 'degraded']

/** The part of an engine that serves some of the keys, with nodes and a quorum of its own. */
export interface Partition {
  /** The same as in `stats()`, which takes longer the more calls there have been at once. */
  readonly hasQuorum: boolean
  /** Whether a lock with this TTL can only be granted once restarted servers have grown older. */
  isTooYoungFor(ttl: number): boolean
  stats(): Stats
}

/** What the modules of this package can observe: the public events, and a few more. */
interface Observable extends RedlockEvents {
  /** A call that did not expect it has failed to acquire its lock. */
  failure: LockContendedError | QuorumUnavailableError | RedlockClosedError
  /** `close()` is about to resolve, and the process may end right after that. */
  closed: undefined
  /** The message and the code of a warning. While somebody observes this, there is no process warning. */
  warning: string
  /** A node of this partition has changed its state. The public events may omit that, because they describe shards. */
  partitionChange: Partition
  /** `TestRedlock.reset()` has ended all locks and brought the nodes up. */
  reset: undefined
}

/**
 * Delivers the reports about one instance. It belongs to the instance and not to a source, so any number of sources can
 * share it.
 *
 * Users add their listeners to the instance, which is an `EventEmitter`. The modules of this package use
 * {@link observe} instead, where users can neither subscribe nor remove anything.
 *
 * Each listener is called in isolation: if one throws or rejects, that becomes a process warning, and the others still
 * run. There is no `error` event, because it would crash a process that does not listen for it.
 */
export class Emitter {
  readonly #isTraced: boolean
  readonly #observers = new EventEmitter().setMaxListeners(0)
  readonly #forwardTargets: Emitter[] = []
  #instance: EventEmitter | undefined

  /** @param options.isTraced false for an instance that only serves another one, which publishes the messages for it */
  constructor({ isTraced = true } = {}) {
    this.#isTraced = isTraced
  }

  /** An instance needs its sources before it exists, and they need the emitter, so this is a step of its own. */
  attach(instance: EventEmitter): void {
    this.#instance = instance
  }

  /** The instance that messages on the diagnostics channels name, or undefined if none are to be published. */
  get subject(): object | undefined {
    return this.#isTraced ? this.#instance && unwrapProxy(this.#instance) : undefined
  }

  observe<E extends keyof Observable>(name: E, observer: (payload: Observable[E]) => unknown): void {
    this.#observers.on(name, observer)
  }

  /** Passes all events and warnings on to another emitter, as those of a Redlock go to the `FallbackLock` around it. */
  forwardTo(target: Emitter): void {
    this.#forwardTargets.push(target)
  }

  /** Removes all listeners and observers, except those of `failure`, because a closed instance still refuses calls. */
  close(): void {
    this.#notifyObservers('closed', undefined)

    this.#instance?.removeAllListeners()
    for (const name of this.#observers.eventNames()) {
      if (name !== 'failure') this.#observers.removeAllListeners(name)
    }
  }

  emit<E extends keyof RedlockEvents>(name: E, payload: RedlockEvents[E]): void {
    this.#notifyObservers(name, payload)

    // The raw listeners include the wrappers that remove a `once` listener.
    for (const listener of this.#instance?.rawListeners(name) ?? []) {
      callListener(name, () => listener.call(this.#instance, payload))
    }
    for (const target of this.#forwardTargets) target.emit(name, payload)
  }

  /** Whether the user hears of a lost lock, through the event or the diagnostics channel. */
  get isLossWatched(): boolean {
    if (channels.lost.hasSubscribers && this.subject !== undefined) return true
    return Boolean(this.#instance?.listenerCount('lost')) || this.#forwardTargets.some((other) => other.isLossWatched)
  }

  publishLoss(loss: RedlockEvents['lost']): void {
    if (channels.lost.hasSubscribers) publishLost(this.subject, loss)
  }

  /** This report is not forwarded, because a failure belongs to the instance that was called. */
  reportFailure(error: Observable['failure']): void {
    this.#notifyObservers('failure', error)
  }

  reportPartitionChange(partition: Partition): void {
    this.#notifyObservers('partitionChange', partition)
  }

  reportReset(): void {
    this.#notifyObservers('reset', undefined)
  }

  /**
   * Passes a warning to the instance's logger if it has one, and otherwise emits a process warning.
   *
   * @param error its stack becomes the `detail` of a process warning
   */
  warn(code: string, message: string, error?: unknown): void {
    const logs = [this, ...this.#forwardTargets].filter((emitter) => emitter.#observers.listenerCount('warning') > 0)

    if (logs.length === 0) warn(code, message, error)
    for (const log of logs) log.#notifyObservers('warning', `${message} [QUORLOCK_${code}]`)
  }

  #notifyObservers(name: keyof Observable, payload: unknown): void {
    for (const observer of this.#observers.listeners(name)) callListener(name, () => observer(payload))
  }
}

/** For locks that no user knows of. It drops all reports. */
export const SILENT_EMITTER = new Emitter({ isTraced: false })
SILENT_EMITTER.observe('warning', () => {})

/** Rejects a misspelled event name, whose listener would otherwise never be called. */
export function validateSubscription(name: keyof RedlockEvents | 'error', listener: unknown): void {
  // 'error' is never emitted, but `once()` and `on()` of `node:events` subscribe to it.
  const isKnown = name === 'error' || PUBLIC_EVENTS.includes(name)
  if (!isKnown) throw invalidArgValue('event', `be one of ${PUBLIC_EVENTS.join(', ')}`, name)

  validateFunction('listener', listener)
}

/** Calls a user's listener for the named event, and turns its error or rejection into a process warning. */
export function callListener(name: string, listener: () => unknown): void {
  try {
    const result = listener()
    // Other thenables are left alone: calling `then` on a query builder, such as Knex's, would run its query.
    if (isPromise(result)) result.then(undefined, (error) => warnListenerFailed(name, error))
  } catch (error) {
    warnListenerFailed(name, error)
  }
}

function warnListenerFailed(name: string, error: unknown): void {
  warn('LISTENER', `a listener of "${name}" failed: ${getErrorMessage(error)}`, error)
}
