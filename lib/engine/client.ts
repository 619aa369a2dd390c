// The client of one Redlock: sends its calls to native code, and settles them with the answers. Calls and locks stand
// in arrays by slot, which is native code's number for them. After the final record of a call, its slot is free again, if
// the record's details have been taken. Nothing is sent before `flush`, which runs once for a burst of calls.
//
// Benchmarks measure the path of acquire and release. It takes one native call, one promise and one small object for
// each.

import { getAbortReason, listenForAbort, stopListeningForAbort } from '../abort-listeners'
import { channels, publishLost, recordGrant } from '../diagnostics'
import { emitAcquireFailed } from '../emitter'
import { LOST_REASONS, markUnprovenOutage, rejectWithAsyncStack } from '../errors/classes'
import {
  closedError,
  connectTimeoutError,
  contendedError,
  noReplyError,
  panicError,
  startupError,
  unavailableError,
} from '../errors/messages'
import { FencedLock, IS_RELEASED, internals, Lock } from '../lock'
import { parseLockValue } from '../lock-value'
import { DEFAULT_CALL_OPTIONS } from '../options/options'
import { SUSPICIOUS_TTL_MS } from '../options/validate'
import { countVotes, decodeVotes, findMajorityHolder, quorumNamesHolder } from '../votes'
import { isFirstWarning, warnInternal } from '../warnings'
import { Completion } from './completion'
import { openCompletionQueue } from './completion-queue'
import { decodeInspections } from './decode'
import { createReportReader } from './node-reports'

// kinds of calls
const ACQUIRE = 0 // contention is an error
const TRY = 1 // contention is null
const CONNECT = 2
const INSPECT = 3

/** What a call of each kind does, for error texts. */
const OPERATION_NAMES = ['lock', 'lock', 'connect', 'inspect']

/** A longer burst is sent in parts. Otherwise the first call would wait for the last one. */
const BURST = 1024

/** Native code returns this instead of a slot after a panic. */
const NO_SLOT = 0xffffffff

const SETTLED = Promise.resolve()

// `new Promise` calls `capture` at once. A closure for each promise would cost more. After taking the two functions, a
// method must call `forget`: they refer to the promise, and through it to the lock.
let settle = null
let refuse = null
const capture = (resolve, reject) => {
  settle = resolve
  refuse = reject
}
const forget = () => capture(null, null)

class Call {
  constructor(kind, key, ttl, resolve, reject, callOptions, renew) {
    this.kind = kind
    this.key = key
    this.ttl = ttl
    this.resolve = resolve
    this.reject = reject
    this.callOptions = callOptions
    this.renew = renew
    this.gone = false // whether it was aborted or closed; then nobody hears of its record
    this.since = 0
    this.signal = null
  }
}

export class Client {
  calls = []
  locks = []
  heldCount = 0 // locks that are not released yet, even if their caller has gone
  running = new Map() // the locks of running sections, each with its option `throwIfLost`
  isClosing = false
  isClosed = false
  usesFakeCluster // whether it belongs to a TestRedlock, whose clock is manual
  onProgress = null // close() waits with it for locks and records
  #isFlushPlanned = false
  #burstSince = 0 // reading the clock for each call would take too long
  #unsent = 0 // calls since the last flush
  #hasMail = false // whether a flush in the middle of a burst has brought answers
  #flush = () => this.#flushNow()
  #takeReports
  #Handle

  /** @param {import('../options/options').Settings} settings */
  constructor(settings, emitter, redlock) {
    const { native, completionQueue } = openCompletionQueue()
    this.completionQueue = completionQueue
    this.redlock = redlock // for messages of the diagnostics channels
    this.settings = settings
    this.clock = settings.clock
    this.usesFakeCluster = settings.fakeCluster !== null
    this.#Handle = settings.native.fencing ? FencedLock : Lock
    this.emitter = emitter
    this.native = native
    this.nativeClient = openNativeClient(native, settings, completionQueue) // a `Client` of `src/binding/client.rs`
    this.id = this.nativeClient.id
    this.route = completionQueue.addRoute(this.id, this, !this.usesFakeCluster)
    this.#takeReports = createReportReader(this)
  }

  // -- calls

  acquire(key, ttl, isTry, renew, keys, retry, signal, callOptions = DEFAULT_CALL_OPTIONS) {
    if (ttl < SUSPICIOUS_TTL_MS) this.#warnOfShortTtl(ttl)
    const slot = sendAcquire(this, key, ttl, isTry, renew, keys, retry, callOptions)
    return this.#track(isTry ? TRY : ACQUIRE, key, ttl, slot, signal, callOptions, renew)
  }

  #warnOfShortTtl(ttl) {
    if (!isFirstWarning('TTL')) return
    const risk = 'A lock this short is lost whenever a process or a server pauses for that long'
    this.emitter.warn(
      'TTL',
      `ttl is in milliseconds, and a call has ${ttl}. ${risk}. For ${ttl} seconds, write ${ttl * 1000}`,
    )
  }

  /** The same for a parsed request. */
  request({ key, keys, ttl, retry, signal, renew, callOptions }, isTry) {
    return this.acquire(key, ttl, isTry, renew, keys, retry, signal, callOptions)
  }

  connect(timeout) {
    return this.#track(CONNECT, undefined, timeout, this.nativeClient.connect(timeout), null)
  }

  inspect(key) {
    return this.#track(INSPECT, key, 0, this.nativeClient.inspect(key), null)
  }

  #track(kind, key, ttl, slot, signal, callOptions = DEFAULT_CALL_OPTIONS, renew = false) {
    if (slot === NO_SLOT) return Promise.reject(panicError(OPERATION_NAMES[kind], key))
    const promise = new Promise(capture)
    const call = new Call(kind, key, ttl, settle, refuse, callOptions, renew)
    forget()
    this.calls[slot] = call
    if (signal !== null) listenForAbort(signal, call, () => this.abandonCall(slot, call, getAbortReason(signal)))
    this.#expectRecord()
    call.since = this.#burstSince
    return promise
  }

  extend(slot, ttl) {
    if (ttl < SUSPICIOUS_TTL_MS) this.#warnOfShortTtl(ttl)
    this.nativeClient.extend(slot, ttl)
    this.#expectRecord()
  }

  /** Called by the lock. The client may have released a lost one already. */
  release(lock, slot) {
    return internals.nativeRelease(lock) ?? this.#sendRelease(lock, slot)
  }

  /** With `holdForTtl: true`, the lock stays taken for its ttl, although the section has to stop. */
  revoke(lock, slot) {
    return this.keep(lock, slot).then((outcome) => (outcome === 'kept' ? 'released' : outcome))
  }

  /** Nobody else gets the lock before its ttl has passed since the grant. */
  keep(lock, slot) {
    return internals.nativeRelease(lock) ?? this.#sendRelease(lock, slot, this.native.keep)
  }

  #sendRelease(lock, slot, send = this.native.release) {
    const promise = new Promise(capture)
    internals.releasing(lock, promise, settle)
    forget()
    this.#expectRecord()
    try {
      send(this.id, slot)
    } catch (error) {
      warnInternal('a lock could not be released', error) // must not replace the result of the user's function
      this.#released(slot, Completion.UNKNOWN)
    }
    return promise
  }

  remaining(slot) {
    return this.native.remaining(this.id, slot)
  }

  /**
   * The slot of the lock by which this client holds one of the keys: that with this id if one is given, and one that it shares with
   * others or has alone if `shared` says so.
   */
  findSlot(key, id, shared) {
    const slots = [key].flat().map((one) => this.nativeClient.holder(one, shared))
    return slots.find((slot) => this.locks[slot]?.isHeld && (id === undefined || this.locks[slot].id === id))
  }

  poll() {
    this.native.expire(this.id)
    this.completionQueue.collectNow()
  }

  /** Rejects the call now. Native code releases what the nodes have granted, and then frees the slot. */
  abandonCall(slot, call, reason) {
    if (call.gone) return
    call.gone = true
    stopListeningForAbort(call)
    call.reject(reason)
    this.nativeClient.cancel(slot)
    if (isQuery(call)) this.#recordArrived() // it holds nothing, so close() need not wait for its record
    this.planFlush()
  }

  /** @param {(what: string, key: string | readonly string[] | undefined) => Error} errorFor */
  rejectCalls(errorFor) {
    this.calls.forEach((call, slot) => {
      if (call !== undefined && !call.gone) this.abandonCall(slot, call, errorFor(OPERATION_NAMES[call.kind], call.key))
    })
  }

  planFlush() {
    if (this.#isFlushPlanned) return
    this.#isFlushPlanned = true
    this.#burstSince = this.clock.now()
    SETTLED.then(this.#flush)
  }

  // -- answers

  dispatch(words, at) {
    const slot = words[at + Completion.SLOT]
    switch (words[at + Completion.KIND]) {
      case Completion.GRANTED:
        return this.#granted(slot, words, at)
      case Completion.RELEASED:
        return this.#released(slot, words[at + Completion.CODE])
      case Completion.CONTENDED:
      case Completion.UNAVAILABLE:
      case Completion.CONNECT_FAILED:
      case Completion.INSPECTED:
        return this.#answered(slot, words[at + Completion.KIND], detailOf(this.nativeClient, slot))
      case Completion.CANCELLED:
      case Completion.CONNECTED:
        return this.#answered(slot, words[at + Completion.KIND], null)
      case Completion.EXTENDED:
        return this.#extended(slot, words[at + Completion.TTL])
      case Completion.EXTEND_FAILED:
        return this.#extended(slot, null)
      case Completion.LOST:
        return this.#lost(slot, LOST_REASONS[words[at + Completion.CODE]])
      case Completion.REPORTS:
        return this.#takeReports()
      default:
        throw new Error(`unknown kind of record ${words[at + Completion.KIND]}`)
    }
  }

  #granted(slot, words, at) {
    const call = this.calls[slot]
    this.calls[slot] = undefined
    this.heldCount += 1
    this.#recordArrived()
    if (call.signal !== null) stopListeningForAbort(call)
    const lock = new this.#Handle(this, slot, call.key, words, at, call.renew)
    this.locks[slot] = lock
    if (channels.release.hasSubscribers) recordGrant(lock)
    call.resolve(lock)
  }

  #released(slot, code) {
    const lock = this.locks[slot]
    this.locks[slot] = undefined
    this.heldCount -= 1
    if (lock !== undefined) {
      if (internals.hasExtension(lock)) this.#recordArrived() // no other record follows for this slot
      internals.released(lock, code)
    }
    this.#recordArrived()
  }

  /** Settles a call that got no lock. */
  #answered(slot, kind, detail) {
    const call = this.calls[slot]
    this.calls[slot] = undefined
    if (call === undefined) return
    if (!(isQuery(call) && call.gone)) this.#recordArrived() // abandonCall() has counted an abandoned query
    if (call.gone) return
    stopListeningForAbort(call)
    settleCall(call, kind, detail, this)
  }

  #extended(slot, ttl) {
    const lock = this.locks[slot]
    if (lock === undefined || !internals.hasExtension(lock)) return
    this.#recordArrived()
    if (ttl === null) internals.notExtended(lock)
    else internals.extended(lock, ttl)
  }

  #lost(slot, reason) {
    const lock = this.locks[slot]
    if (lock === undefined) return
    const isReleased = lock[IS_RELEASED] // then another call may have the slot already, and its details
    const { votes } = isReleased ? NO_DETAIL : detailOf(this.nativeClient, slot)
    if (!internals.lose(lock, reason, decodeVotes(votes, this.settings.names))) return
    this.completionQueue.afterBatch(() => {
      this.reportLoss(lock, reason)
      // The nodes may keep the key for the longer ttl of an earlier holder, and the present one may hang. It hears of the loss
      // first, since the release lets the next one in.
      if (internals.nativeRelease(lock) === null) this.#sendRelease(lock, slot)
    })
    if (this.onProgress !== null) this.onProgress()
  }

  /** Runs user code: abort listeners and listeners of `lost`. */
  reportLoss(lock, reason) {
    if (channels.lost.hasSubscribers || this.emitter.hasListener('lost')) internals.markObserved(lock)
    if (channels.lost.hasSubscribers) publishLost(this.redlock, lock, reason)
    internals.abort(lock)
    this.emitter.emit('lost', { key: lock.key, id: lock.id, reason })
    // release() tells the holder of a lock that has no function.
    if (this.running.get(lock) === false) internals.warnIfUnobserved(lock)
  }

  // -- what is alive

  #expectRecord() {
    if (!this.#isFlushPlanned) this.planFlush()
    this.#unsent += 1
    if (this.#unsent >= BURST) this.#send()
    const { route } = this
    route.pending += 1
    if (route.pending === 1) this.completionQueue.awaited(route, this)
  }

  #recordArrived() {
    this.route.pending -= 1
    if (this.onProgress !== null) this.onProgress()
  }

  #send() {
    this.#unsent = 0
    if (this.isClosed) return
    try {
      if (this.native.flush(this.id)) this.#hasMail = true
    } catch (error) {
      warnInternal('calls could not be sent', error)
    }
  }

  #flushNow() {
    this.#isFlushPlanned = false
    this.#send()
    if (!this.#hasMail) return
    this.#hasMail = false
    this.completionQueue.collect()
  }
}

/** @typedef {Client} RedlockClient for other files */

const isQuery = ({ kind }) => kind === CONNECT || kind === INSPECT

/**
 * Calls the native function with the fewest arguments, since each one costs time.
 *
 * @param {import('../../src/binding/binding').RetryConfig | null} retry null: as the instance, whose settings native code knows
 * @returns {number} the slot
 */
function sendAcquire(client, key, ttl, isTry, renew, keys, retry, callOptions) {
  const { RENEW, NO_WAIT, KEEP, SHARED } = Completion
  const flags =
    (renew ? RENEW : 0) +
    (isTry ? NO_WAIT : 0) +
    (callOptions.holdForTtl ? KEEP : 0) +
    (callOptions.shared ? SHARED : 0)
  const { limit, maxHold } = callOptions
  const hasRareRetry = retry !== null && (retry.outageWait !== undefined || retry.retryCount !== undefined)
  if (keys !== null || limit > 1 || maxHold !== undefined || hasRareRetry) {
    return client.nativeClient.acquireWith(keys ?? [key], ttl, flags, retry ?? client.settings.retry, {
      limit,
      maxHold,
    })
  }
  if (retry === null) return client.native.acquire(client.id, key, ttl, flags)
  const { wait, retryDelay, retryDelayMax } = retry
  return client.native.acquireWaiting(client.id, key, ttl, flags, wait, retryDelay, retryDelayMax)
}

const NO_DETAIL = { attempts: 0, foreign: false, connecting: false, votes: [], inspections: [] }

/**
 * The details of a record. This also frees the slot of a failed call or an inspection, so it must be called even if the caller
 * has gone. If the details cannot be read, the call still fails with its error.
 */
function detailOf(nativeClient, slot) {
  try {
    return nativeClient.takeDetail(slot) ?? NO_DETAIL
  } catch (error) {
    warnInternal('the details of an answer could not be read', error)
    return NO_DETAIL
  }
}

/** Settles a call with a value, null or an error. `detail` is null for records without details. */
function settleCall(call, kind, detail, client) {
  if (kind === Completion.CONTENDED) markData(detail, client.settings.native)
  if (kind === Completion.CONTENDED && call.kind === TRY && !detail.foreign) call.resolve(null)
  else if (kind === Completion.CONNECTED) call.resolve(undefined)
  else if (kind === Completion.INSPECTED)
    call.resolve(decodeInspections(detail.inspections ?? [], client.settings.names))
  else call.resolve(rejectWithAsyncStack(() => failureOf(call, kind, detail, client)))
}

/** Lock libraries write ids, perhaps with names. None that we know writes quotes, brackets, control characters or binary data. */
const DATA = /["{}[\]<>\p{Cc}\uFFFD]/u

/**
 * Native code takes every string with an expiry for some client's lock. If a value looks like data, and also lives far longer than
 * any lock may, it is reported as `NOT_A_LOCK` instead. Either sign alone could be a lock of another library.
 */
function markData(detail, { maxTtl, quorum }) {
  const isData = ({ holder, remaining }) =>
    remaining > 2 * maxTtl && DATA.test(holder) && parseLockValue(holder) === null
  const data = detail.votes.filter((vote) => vote.holder != null && isData(vote))
  const found = {
    code: 'NOT_A_LOCK',
    message: 'the key holds data that outlives maxTtl',
    holder: null,
    remaining: null,
  }
  for (const vote of data) Object.assign(vote, found)
  if (data.length > 0 && data.length > detail.votes.length - quorum) detail.foreign = true
}

function failureOf(call, kind, detail, client) {
  const error = errorOf(call, kind, detail, client)
  return isQuery(call) ? error : emitAcquireFailed(client.emitter, call.callOptions, error)
}

function errorOf(call, kind, detail, client) {
  const { key, ttl, callOptions } = call
  const { names, native } = client.settings
  if (kind === Completion.CANCELLED) return closedError('lock', key)
  const { attempts, foreign, idTime } = detail
  const retryAfter = detail.retryAfter == null ? undefined : Math.ceil(detail.retryAfter)
  const votes = decodeVotes(detail.votes, names, key)
  const details = { attempts, retryAfter, foreign, votes }
  if (kind === Completion.CONTENDED) {
    const isHeld = quorumNamesHolder(detail.votes, native.quorum)
    const { holder, shared } = findMajorityHolder(votes) ?? {}
    const isOwn = client.findSlot(key, shared ? undefined : holder, shared) !== undefined
    // A holder that the nodes have named earlier is still the best explanation.
    if (detail.unanswered && countVotes(votes, 'refused') === 0)
      return noReplyError(key, details, client.clock.now() - call.since)

    const known = { ...details, isHeld, isOwn, idTime, waited: client.clock.now() - call.since }
    return contendedError(key, known, names.length, native.nodes[0].memory, callOptions)
  }
  if (kind === Completion.UNAVAILABLE) {
    const error = unavailableError(key, details, names.length, native.quorum)
    return detail.connecting ? markUnprovenOutage(error) : error
  }
  return connectTimeoutError(ttl, details, names.length, native.quorum)
}

/**
 * The settings have been checked. But the first engine of a process starts the I/O thread, which fails if the system
 * has no descriptors or threads left. Native code reports that as a generic failure.
 *
 * @returns {import('../../src/binding/binding').Client}
 */
function openNativeClient(native, { native: config, names, fakeCluster }, completionQueue) {
  if (fakeCluster !== null) return fakeCluster.startEngine(config, completionQueue)
  try {
    return new native.Client(config, completionQueue.number)
  } catch (error) {
    if (error.code === 'QueueFull') {
      const message = `${error.message}. Close the instances that you no longer need`
      throw Object.assign(new RangeError(message), { code: 'ERR_OUT_OF_RANGE' })
    }
    if (error.code !== 'GenericFailure') throw error
    throw startupError(error.message, names)
  }
}
