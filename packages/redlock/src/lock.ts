import { isLockError, type Lock as QuorlockLock } from 'quorlock'
import { ExecutionError, NO_QUORUM } from './errors'
import type { Redlock } from './redlock'
import type { Attempts, Callback, ExecutionResult } from './types'
import { toBluebird, type Version } from './version'

const NO_TAKEOVER = 'quorlock-redlock cannot take over a lock by its value: release it where it was acquired'

/** @internal What a successful call knows about its lock. */
export interface Acquisition {
  held: QuorlockLock
  version: Version
  attempts: Attempts
  /** Tells quorlock that a lock from `acquire()` is no longer in use. */
  onReleased?: (() => void) | undefined
}

/** A lock that has been acquired. */
export class Lock {
  readonly redlock: Redlock
  /** The same array as `resources`, as in redlock 4.2, although @types/redlock declares a string. */
  readonly resource: string
  readonly resources: string[]
  /** The random id of this lock. */
  readonly value: string
  readonly attempts: Attempts
  /** When the lock expires, in milliseconds since 1970, or 0 once it has been released. */
  expiration: number

  readonly #acquisition: Acquisition

  private constructor(redlock: Redlock, resources: string | string[], acquisition: Acquisition | undefined) {
    // redlock lets a program construct a lock from the value of another one, which would then be the third argument.
    if (typeof acquisition?.held?.release !== 'function') throw new TypeError(NO_TAKEOVER)

    this.#acquisition = acquisition
    this.redlock = redlock
    this.resources = listResources(resources)
    this.resource = this.resources as unknown as string
    this.value = acquisition.held.id
    this.attempts = acquisition.attempts
    this.expiration = getExpiration(acquisition.held)
  }

  /** @internal */
  static create(redlock: Redlock, resources: string | string[], acquisition: Acquisition): Lock {
    return new Lock(redlock, resources, acquisition)
  }

  /** Releases the lock. Rejects with an `ExecutionError` if it has expired, or has been released before. */
  async release(): Promise<ExecutionResult> {
    const { held, onReleased } = this.#acquisition
    const wasReleased = this.expiration === 0
    this.expiration = 0

    const outcome = await held.release()
    onReleased?.()

    // The outcome 'unknown' is no failure: the servers have not replied in time, and quorlock goes on asking them.
    if (wasReleased || outcome === 'expired') {
      throw this.#createError({ 4: `Unable to fully release the lock on resource "${this.resource}".`, 5: NO_QUORUM })
    }
    return { attempts: [] }
  }

  /** The name of `release()` in redlock 4. */
  unlock(callback?: Callback<void>): Promise<void> {
    return this.redlock.unlock(this, callback)
  }

  /** Makes the lock last for `duration` milliseconds from now. Rejects with an `ExecutionError` if that fails. */
  extend(duration: number, callback?: Callback<Lock>): Promise<Lock> {
    const extended = this.#extend(duration)
    return this.#acquisition.version === 4 ? toBluebird(extended, callback) : extended
  }

  async #extend(duration: number): Promise<Lock> {
    const { held } = this.#acquisition
    const hasExpired = this.expiration < Date.now()

    try {
      await held.extend(duration)
    } catch (error) {
      if (!isLockError(error)) throw error

      const messages = {
        4: `Cannot extend lock on resource "${this.resource}" because the lock has already expired.`,
        5: hasExpired ? 'Cannot extend an already-expired lock.' : NO_QUORUM,
      }
      throw this.#createError(messages, error)
    }

    this.expiration = getExpiration(held)
    return this
  }

  #createError(messages: Record<Version, string>, cause?: unknown): ExecutionError {
    const { version } = this.#acquisition
    return new ExecutionError(messages[version], version === 4 ? 0 : [], cause)
  }
}

/** @internal Rejects a copy of a lock, such as one that has been sent from another process as JSON. */
export function assertOwnLock(lock: unknown): void {
  if (!(lock instanceof Lock)) throw new TypeError(NO_TAKEOVER)
}

/** @internal Returns a new array without holes, like `[resources].flat()`, which takes several times as long. */
export function listResources(resources: string | string[]): string[] {
  return Array.isArray(resources) ? resources.filter(() => true) : [resources]
}

function getExpiration(held: QuorlockLock): number {
  return Date.now() + Math.floor(held.remaining)
}
