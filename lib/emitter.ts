import { EventEmitter } from 'node:events'
import { isPromise } from 'node:util/types'
import { invalidArgValue } from './errors/arguments'
import { LockContendedError, QuorumUnavailableError } from './errors/classes'
import { validateFunction } from './options/validate'
import { getErrorMessage, warn } from './warnings'

const EVENT_NAMES = ['lost', 'nodeDown', 'nodeUp', 'degraded']

/** Two events for the log of `quorlock/nestjs`. A call got no lock: it gives the call's error. */
export const ACQUIRE_FAILED = 'refused'
/** There is a warning, which then is no process warning. It gives the text. */
export const WARNED = 'warned'

/**
 * Calls the listeners one by one. An error or rejection of a listener becomes a process warning. There is no `error`
 * event, since it would end a process that does not listen to it.
 */
export class Emitter {
  #listeners = new EventEmitter()

  on(name, listener) {
    this.#listeners.on(validateEventName(name), validateFunction('listener', listener))
  }

  once(name, listener) {
    this.#listeners.once(validateEventName(name), validateFunction('listener', listener))
  }

  off(name, listener) {
    this.#listeners.off(validateEventName(name), validateFunction('listener', listener))
  }

  clear() {
    this.#listeners.removeAllListeners()
  }

  emit(name, payload) {
    for (const listener of this.#listeners.rawListeners(name)) {
      callListener(name, () => listener.call(this.#listeners, payload))
    }
  }

  hasListener(name) {
    return this.#listeners.listenerCount(name) > 0
  }

  warn(code, message) {
    if (this.hasListener(WARNED)) this.emit(WARNED, message)
    else warn(code, message)
  }
}

/** Tells the log of `quorlock/nestjs`, unless the caller expects that others have the lock. */
export function emitAcquireFailed(emitter, { isTry }, error) {
  const isRefusal = error instanceof LockContendedError || error instanceof QuorumUnavailableError
  if (isRefusal && !isTry) emitter.emit(ACQUIRE_FAILED, error)
  return error
}

/** Calls a listener, whose error must not reach anybody else. */
export function callListener(name, listener) {
  try {
    const answer = listener()
    // Other thenables are left alone: calling `then` on a query builder, such as Knex's, would run its query.
    if (isPromise(answer)) answer.then(undefined, (error) => failed(name, error))
  } catch (error) {
    failed(name, error)
  }
}

function validateEventName(name) {
  // `events.once()` and `events.on()` also listen to 'error', which is never emitted.
  if (name !== ACQUIRE_FAILED && name !== WARNED && name !== 'error' && !EVENT_NAMES.includes(name))
    throw invalidArgValue('event', `be one of ${EVENT_NAMES.join(', ')}`, name)
  return name
}

const failed = (name, error) => warn('LISTENER', `a listener of "${name}" failed: ${getErrorMessage(error)}`, error)
