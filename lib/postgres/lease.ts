// A lock in Postgres, as the host of the user's `Lock`. It has two parts, and ends with the first of them: the transaction, and
// the term. The term is a lock in memory. It has the ttl, which Postgres does not know, its renewals and maxHold.

import { now, setTimeout } from '../clock'
import { createGrantCompletion, internals, Lock } from '../lock'
import { NO_VOTES } from '../votes'

const LOST_WORDS = {
  expired: 'its ttl has passed without renewal',
  gone: 'the connection that had it is gone',
  maxHold: 'it was held for maxHold, after which it is not renewed any more',
  stalled: 'the event loop was blocked for a minute, after which it is not renewed any more',
  closed: 'its PostgresLockProvider was closed before it was released',
  released: 'it has been released',
}

export class PostgresLease {
  lossMessages = LOST_WORDS
  #transaction
  #term
  #turn
  #keptUntil
  #ending = null
  #isLost = false

  /** Takes over the transaction, the term and the turn, and ends all three. */
  constructor(provider, settings, { key, ttl, renew }, { transaction, attempts, term, turn }) {
    this.redlock = provider
    this.settings = settings
    this.#transaction = transaction
    this.#term = term
    this.#turn = turn
    this.#keptUntil = now() + ttl
    this.lock = new Lock(this, 0, key, createGrantCompletion(ttl, attempts), 0, renew)
    term.signal.addEventListener('abort', () => this.poll(), { once: true })
    transaction.onBroken = () => this.poll()
  }

  remaining() {
    return this.#transaction.hasEnded ? 0 : this.#term.remaining
  }

  /** Tells the holder if one of the two parts has ended. */
  poll() {
    const reason = this.#transaction.hasEnded ? 'gone' : this.#term.signal.reason?.reason
    if (reason === undefined || this.#ending !== null) return
    this.#isLost = true
    internals.lose(this.lock, reason, NO_VOTES)
    this.#end()
    internals.abort(this.lock)
  }

  async extend(_slot, ttl, lock) {
    await this.#transaction
      .keepAlive()
      .then(() => this.#term.extend(ttl))
      .catch(() => this.poll())
    if (lock.isHeld) internals.extended(lock, ttl)
    else internals.notExtended(lock)
  }

  async release() {
    this.poll()
    const answer = await this.#end()
    return this.#isLost ? 'expired' : answer
  }

  /** Releases the lock one ttl after its grant. */
  async keep() {
    this.poll()
    const left = this.#keptUntil - now()
    if (this.#isLost || left <= 0) return this.release()
    setTimeout(() => this.release(), left).unref()
    return 'kept'
  }

  /** The next call of this process gets its turn when Postgres has answered. */
  #end() {
    this.#ending ??= this.#transaction
      .end()
      .then(
        () => 'released',
        () => 'unknown',
      )
      .finally(() => Promise.all([this.#term.release(), this.#turn.release()]))
    return this.#ending
  }
}
