// The lock that a user holds: its state, its signal, the queue of its extensions and its one release. Its host
// knows where the lock is held. For locks of the nodes, that is the client, and `slot` is native code's number for the call
// that got the lock. A lock in Postgres has a host of its own. Only this package may use `internals`.
//
// A host has `remaining`, `extend`, `release` and `keep`; `hear`, which takes news that are late; `settings` with `maxTtl` and
// the `names` of the nodes; and `redlock` for messages of the diagnostics channels. The client has `takeAway`, `tellLoss` and `emitter`
// besides, and a host in Postgres `lostWords`: its own texts about a loss.

import { randomFillSync } from 'node:crypto'
import { channels, traceRelease } from './diagnostics'
import { Completion } from './engine/completion'
import { rejectWithAsyncStack } from './errors/classes'
import { extendFailedError, lostBeforeReleaseError, lostError, ttlExpiredError } from './errors/messages'
import { checkBeforeThrowing } from './lock-signal'
import { validateTtl } from './options/validate'
import { NO_VOTES } from './votes'
import { isFirstWarning, warn } from './warnings'

/** Whether release() was called, by the user or at the end of a section. Also of a lost lock. */
export const IS_RELEASED = Symbol('released')

/**
 * Takes the lock from its holder, and aborts its signal with 'closed' or another reason. close() and tests do that.
 * All copies of this package share the symbol.
 */
export const REVOKE = Symbol.for('quorlock.revoke')

const HELD = 0
const LOST = 1
const RELEASED = 2

const EXPIRED = 'expired'
const RELEASE_RESULTS = ['released', EXPIRED, 'unknown', 'kept']

export let internals

/** @import { Lock as Api } from '../index' */
/** @implements {Api} */
export class Lock {
  #host
  #slot
  #key
  #ttl
  #attempts
  #id0
  #id1
  #id2
  #id3
  #permit
  #state = HELD
  #lost = null
  #controller = null
  #isObserved = false // whether user code has asked for the signal, or was told of a loss in another way
  #extension = null
  #wasToBeExtended // whether it is renewed, or extend() was called
  #lastExtend = null
  #released = null
  #answer = null
  #settleRelease = null
  #beforeRelease = null

  /** @param {Int32Array} words have the record of the grant, from the place `at` */
  constructor(host, slot, key, words, at, renew = true) {
    this.#wasToBeExtended = renew
    this.#host = host
    this.#slot = slot
    this.#key = key
    this.#ttl = words[at + Completion.TTL]
    this.#attempts = words[at + Completion.CODE]
    this.#id0 = words[at + Completion.ID]
    this.#id1 = words[at + Completion.ID + 1]
    this.#id2 = words[at + Completion.ID + 2]
    this.#id3 = words[at + Completion.ID + 3]
    this.#permit = words[at + Completion.PERMIT]
  }

  get key() {
    return this.#key
  }

  get id() {
    return hex(this.#id0) + hex(this.#id1) + hex(this.#id2) + hex(this.#id3)
  }

  get ttl() {
    return this.#ttl
  }

  get permit() {
    return this.#permit
  }

  get attempts() {
    return this.#attempts
  }

  /** The fallback replaces this property in its locks. */
  get degraded() {
    return false
  }

  get isHeld() {
    return this.remaining > 0
  }

  get remaining() {
    return this.#state === HELD ? this.#host.remaining(this.#slot) : 0
  }

  get [IS_RELEASED]() {
    return this.#released !== null
  }

  get signal() {
    this.#isObserved = true
    return this.#signal()
  }

  #signal() {
    if (this.#controller === null) {
      this.#controller = new AbortController()
      checkBeforeThrowing(this.#controller.signal, () => this.#abortIfLost())
    }
    this.#abortIfLost()
    return this.#controller.signal
  }

  /** A blocked event loop delays the news of a loss. */
  #abortIfLost() {
    if (this.#state === HELD && !this.isHeld) {
      this.#host.poll()
      this.#lost ??= this.#lossError(EXPIRED, NO_VOTES)
    }
    if (this.#lost !== null) this.#controller.abort(this.#lost)
  }

  extend(ttl = this.#ttl) {
    try {
      validateTtl(ttl, this.#host.settings.maxTtl)
    } catch (error) {
      return Promise.reject(error)
    }
    const start = () => this.#extendNow(ttl)
    const answer = this.#lastExtend === null ? start() : this.#lastExtend.then(start, start)
    const forget = () => {
      if (this.#lastExtend === answer) this.#lastExtend = null
    }
    this.#lastExtend = answer
    answer.then(forget, forget)
    return ignoreUnhandled(answer)
  }

  release() {
    if (this.#released !== null) return this.#released
    this.#beforeRelease?.()
    if (this.#state === HELD) this.#state = RELEASED // even if the host has not answered yet
    return this.#end(this.#host.release(this, this.#slot))
  }

  /** The signal tells the holder. Its own release() returns the same promise as this method. */
  [REVOKE](why = 'closed') {
    const reason = why === 'closed' && !this.isHeld ? EXPIRED : why // close() may come before the record of a loss
    const isLost = this.#state === HELD && this.#lose(reason, NO_VOTES)
    const answer = this.#released ?? this.#end(this.#host.revoke(this, this.#slot, reason))
    if (isLost) this.#host.reportLoss(this, reason)
    return answer
  }

  /** The section is over, but nobody else gets the lock before its ttl has passed since the grant. */
  #keep() {
    if (this.#state !== HELD) return this.release()
    this.#state = RELEASED
    const answer = this.#end(this.#host.keep(this, this.#slot))
    this.#released = answer.then((outcome) => (outcome === 'kept' ? 'released' : outcome)) // for a later release()
    return answer
  }

  #end(answer) {
    this.#released = answer
    if (channels.release.hasSubscribers) traceRelease(this.#host.redlock, this, answer)
    return answer
  }

  [Symbol.asyncDispose]() {
    return this.release().then((outcome) => {
      if (outcome === EXPIRED) this.#warnIfUnobserved()
    })
  }

  /** For a loss that no result and no error will show. One warning in each process is enough, since it says how to see all of them. */
  #warnIfUnobserved() {
    if (this.#isObserved || !isFirstWarning('LOST')) return

    const { message } = this.#lossError(this.#lost?.reason ?? EXPIRED, NO_VOTES)
    const advice = 'To hear of the next loss, use lock.signal, the event "lost", or throwIfLost: true'
    const text = `${message}. Some of its work may have run without it. ${advice}`
    if (this.#host.emitter === undefined) warn('LOST', text)
    else this.#host.emitter.warn('LOST', text)
  }

  [Symbol.for('nodejs.util.inspect.custom')](_depth, options, inspect) {
    const { key, id, ttl, isHeld, remaining, degraded } = this
    const token = 'fencingToken' in this && { fencingToken: this.fencingToken }
    return `${this.constructor.name} ${inspect({ key, id, ...token, ttl, isHeld, remaining, degraded }, options)}`
  }

  #extendNow(ttl) {
    if (this.#state !== HELD) return rejectWithAsyncStack(() => this.#notExtended())
    return new Promise((resolve) => {
      this.#extension = resolve
      this.#wasToBeExtended = true
      this.#host.extend(this.#slot, ttl, this)
    })
  }

  #extended(ttl) {
    this.#ttl = ttl
    this.#settleExtension(this)
  }

  #settleExtension(answer) {
    const settle = this.#extension
    this.#extension = null
    settle?.(answer)
  }

  #notExtended() {
    const votes = this.#lost?.votes ?? NO_VOTES
    return extendFailedError(this.#key, this.#lossReason(), this.#attempts, votes, this.#host.lossMessages)
  }

  /** Why the host refused to extend. The record of the loss may have come already, or may follow. */
  #lossReason() {
    if (this.#state === RELEASED) return 'released'
    if (this.#lost !== null) return this.#lost.reason
    return this.remaining > 0 ? 'gone' : 'expired'
  }

  /**
   * The lock is lost, or was lost before its release.
   *
   * @returns {boolean} false if that was told before. A loss is final.
   */
  #lose(reason, votes) {
    if (this.#state === LOST) return false
    this.#state = LOST
    this.#lost ??= this.#lossError(reason, votes)
    return true
  }

  #lossError(reason, votes) {
    if (reason === EXPIRED && !this.#wasToBeExtended)
      return ttlExpiredError(this.#key, this.#ttl, this.#attempts, votes)
    return lostError(this.#key, reason, this.#attempts, votes, this.#host.lossMessages)
  }

  /** Rejects if the lock is lost, or was lost before its release. */
  async #mustNotBeLost(result) {
    const answer = this.#state === RELEASED ? await this.release() : null
    if (answer === null ? this.isHeld : answer !== EXPIRED && this.#state !== LOST) return
    const { reason, votes } = this.#lost ?? { reason: EXPIRED, votes: NO_VOTES }
    throw lostBeforeReleaseError(this.#key, reason, this.#attempts, votes, result, this.#host.lossMessages)
  }

  static {
    internals = {
      hasExtension: (lock) => lock.#extension !== null,
      /** The answer of the nodes once a release was sent, whoever sent it. Null before. */
      nativeRelease: (lock) => lock.#answer,
      extended: (lock, ttl) => lock.#extended(ttl),
      notExtended: (lock) => lock.#settleExtension(rejectWithAsyncStack(() => lock.#notExtended())),
      lose: (lock, reason, votes) => lock.#lose(reason, votes),
      keep: (lock) => lock.#keep(),
      /** The signal for this package's own use, which does not count as observing it. A fallback's lock may be the user's. */
      signalOf: (lock) => (#host in lock ? lock.#signal() : lock.signal),
      markObserved(lock) {
        lock.#isObserved = true
      },
      warnIfUnobserved: (lock) => lock.#warnIfUnobserved(),
      abort: (lock) => lock.#controller?.abort(lock.#lost),
      /** Asks the holder to stop. The lock stays held, and is renewed until its release. */
      interrupt: (lock, reason) => lock.signal.aborted || lock.#controller.abort(reason),
      beforeRelease(lock, listener) {
        lock.#beforeRelease = listener
      },
      mustNotBeLost: (lock, result) => lock.#mustNotBeLost(result),

      releasing(lock, answer, settle) {
        lock.#answer = answer
        lock.#settleRelease = settle
      },
      released(lock, code) {
        lock.#settleRelease(RELEASE_RESULTS[code])
        lock.#settleRelease = null
        if (lock.#extension !== null) internals.notExtended(lock)
      },
    }
  }
}

const hex = (word) => (word >>> 0).toString(16).padStart(8, '0')

const WORD = 2 ** 32

/** A lock of an instance with fencing. */
export class FencedLock extends Lock {
  #token

  constructor(host, slot, key, words, at, renew) {
    super(host, slot, key, words, at, renew)
    this.#token = words[at + Completion.TOKEN + 1] * WORD + (words[at + Completion.TOKEN] >>> 0)
  }

  get fencingToken() {
    return this.#token
  }
}

/**
 * A grant in the form of a record, for locks that native code does not know. It has an id like theirs, a UUID of version 7,
 * and the token -1, which stores refuse, since the nodes' tokens are positive.
 */
export function createGrantCompletion(ttl, attempts) {
  const words = new Int32Array(Completion.WORDS)
  words[Completion.TTL] = ttl
  words[Completion.CODE] = attempts
  randomFillSync(words, Completion.ID, 4)
  const ms = Date.now()
  words[Completion.ID] = Math.floor(ms / 2 ** 16)
  words[Completion.ID + 1] = (ms << 16) | 0x7000 | (words[Completion.ID + 1] & 0xfff)
  words[Completion.ID + 2] = (words[Completion.ID + 2] & 0x3fffffff) | 0x80000000
  return words.fill(-1, Completion.TOKEN, Completion.PERMIT)
}

/** A rejected `extend()` must not end the process if nobody handles it, since the signal reports the loss, too. */
function ignoreUnhandled(answer) {
  answer.catch(() => {})
  return answer
}
