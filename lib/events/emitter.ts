// The event emitter behind `on`, `once` and `off` of a Redlock and a FallbackLock. It wraps the one of Node.js in order
// to reject misspelled event names, and to keep a failing listener from disturbing the locks.

import { EventEmitter } from 'node:events'
import { isPromise } from 'node:util/types'
import { invalidArgValue } from '../errors/arguments'
import { LockContendedError, QuorumUnavailableError } from '../errors/classes'
import { validateFunction } from '../options/validate'
import { getErrorMessage, warn } from '../runtime/warnings'
import type { RedlockEvents } from '../types'

const PUBLIC_EVENTS: readonly (keyof RedlockEvents)[] = ['lost', 'nodeDown', 'nodeUp', 'degraded']

export const ACQUIRE_FAILED = 'refused'
export const WARNED = 'warned'

/** The public events, and two undocumented ones for the logger of `quorlock/nestjs`. */
export interface EmitterEvents extends RedlockEvents {
  /** A call failed to acquire its lock. */
  [ACQUIRE_FAILED]: LockContendedError | QuorumUnavailableError
  /** The message and the code of a warning. While this event has a listener, it replaces the process warning. */
  [WARNED]: string
}

export type EventName = keyof EmitterEvents
export type Listener<E extends EventName> = (payload: EmitterEvents[E]) => unknown

/**
 * Calls each listener in isolation: if one throws or rejects, that becomes a process warning, and the others still run.
 * There is no `error` event, because it would crash a process that does not listen for it.
 */
export class Emitter {
  readonly #listeners = new EventEmitter()

  on<E extends EventName>(name: E, listener: Listener<E>): void {
    validateSubscription(name, listener)
    this.#listeners.on(name, listener)
  }

  once<E extends EventName>(name: E, listener: Listener<E>): void {
    validateSubscription(name, listener)
    this.#listeners.once(name, listener)
  }

  off<E extends EventName>(name: E, listener: Listener<E>): void {
    validateSubscription(name, listener)
    this.#listeners.off(name, listener)
  }

  clear(): void {
    this.#listeners.removeAllListeners()
  }

  emit<E extends EventName>(name: E, payload: EmitterEvents[E]): void {
    // The raw listeners include the wrappers that remove a `once` listener.
    for (const listener of this.#listeners.rawListeners(name)) {
      callListener(name, () => listener.call(this.#listeners, payload))
    }
  }

  hasListener(name: EventName): boolean {
    return this.#listeners.listenerCount(name) > 0
  }

  /** Passes a warning to the instance's logger if it has one, and otherwise emits a process warning. */
  warn(code: string, message: string): void {
    if (this.hasListener(WARNED)) this.emit(WARNED, `${message} [QUORLOCK_${code}]`)
    else warn(code, message)
  }
}

function validateSubscription(name: EventName | 'error', listener: unknown): void {
  // 'error' is never emitted, but `once()` and `on()` of `node:events` subscribe to it.
  const isKnown = name === ACQUIRE_FAILED || name === WARNED || name === 'error' || PUBLIC_EVENTS.includes(name)
  if (!isKnown) throw invalidArgValue('event', `be one of ${PUBLIC_EVENTS.join(', ')}`, name)

  validateFunction('listener', listener)
}

/**
 * Reports a failed call to the logger of `quorlock/nestjs`, and returns the error. Calls with `isTry` are not reported,
 * because their callers expect that the lock may be taken.
 */
export function emitAcquireFailed<E>(emitter: Emitter, { isTry }: { isTry?: boolean | undefined }, error: E): E {
  const isAcquireFailure = error instanceof LockContendedError || error instanceof QuorumUnavailableError
  if (isAcquireFailure && !isTry) emitter.emit(ACQUIRE_FAILED, error)
  return error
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
