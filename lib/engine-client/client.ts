// The client of the engine: it sends calls to the native addon, and settles their promises when the
// completions come back through completion-queue.ts.
//
// Acquiring and releasing are the hot path, which the benchmarks measure. Each of the two costs one native call, one
// promise and a few small objects, so think twice before you add a closure or an allocation to them.

import type * as binding from '../../src/binding/binding'
import { AcquireFlag, Field, type LossCode, RecordKind, type ReleaseCode } from '../../src/binding/binding'
import { rejectWithAsyncStack } from '../errors/classes'
import { closedError, panicError, resetError, startupError, wrongTicketError } from '../errors/messages'
import { SUSPICIOUS_TTL_MS } from '../errors/validate'
import { decodeHolder, decodeVotes, NO_VOTES } from '../errors/votes'
import type { Emitter } from '../events/emitter'
import type { ReleaseOutcome } from '../lock/lease'
import { Refusal } from '../lock/source'
import { warnOfSuspiciousKey } from '../lock/suspicious-key'
import { expectsContention, type LockRequest } from '../options/request'
import type { RetryPolicy } from '../options/retry'
import type { Settings } from '../options/settings'
import { getAbortReason, listenForAbort, stopListeningForAbort } from '../runtime/abort-listeners'
import type { Clock } from '../runtime/clock'
import { isFirstWarning, warnInternal } from '../runtime/warnings'
import { isTicketFor, toTicketConfig } from '../storage/ticket'
import type { CloseOptions, HeldLock, Inspection, LockKey, LostReason, Stats } from '../types'
import { Call, isQuery, OPERATION_NAMES, type Operation, type OperationKind } from './call'
import { Closer, DEFAULT_CLOSE_TIMEOUT_MS } from './closer'
import { type ClientEntry, type CompletionQueue, openCompletionQueue, type Recipient } from './completion-queue'
import { startDebugLog } from './debug-log'
import {
  decodeFailure,
  decodeInspections,
  decodeStats,
  type FailureKind,
  NO_DETAIL,
  OUTCOMES_BY_CODE,
  type QueryResultKind,
  REASONS_BY_CODE,
  takeDetail,
  toClosedStats,
} from './decode'
import { watchExit } from './exit'
import { awaitInspections, type PendingInspection } from './health-check'
import { NativeLease, type NativeLeaseIssuer } from './native-lease'
import { createReportHandler, NodeAnnouncer, type NodeListener, type Report } from './node-reports'
import type { RedisSource } from './redis-source'
import { createPromise } from './resolvers'
import { Slots } from './slots'

/** The addon returns this instead of a slot once it has panicked. */
const NO_SLOT = 0xffffffff

interface ClientOptions {
  /** Hears of the nodes in place of the emitter. */
  readonly nodeListener?: NodeListener
  /** If true, pending calls do not keep the process alive. */
  readonly isBackground?: boolean
}

/**
 * Connects a Redlock to one native client, and issues its leases.
 *
 * It sends each call to the addon, keeps it in its `Slots`, and settles it when its completion arrives. The rules
 * for shutting down are in its `Closer`.
 *
 * Calls are only queued at first. One flush at the end of the event loop's turn then sends them all, so that separate
 * HTTP requests share their wake-ups and packets.
 */
export class Client implements RedisSource, NativeLeaseIssuer, Recipient {
  declare readonly settings: Settings
  readonly #clock: Clock
  declare readonly emitter: Emitter
  /** Whether the client belongs to a TestRedlock, whose clock is manual. */
  readonly #usesFakeCluster: boolean

  /** The addon. The hot path calls its free functions with `id`, and everything else goes through `nativeClient`. */
  readonly #native: typeof binding
  readonly #nativeClient: binding.NativeClient
  readonly #id: number
  readonly #completionQueue: CompletionQueue
  readonly #queueEntry: ClientEntry

  readonly #slots = new Slots()
  readonly #closer: Closer

  #isFlushScheduled = false
  /** All calls of a turn share this start time, because reading the clock for each call would be too slow. */
  #turnStartedAt = 0
  readonly #runScheduledFlush = () => this.flush()
  readonly #handleReport: (report: Report) => void
  /** The statistics at the time of closing, after which the native client can no longer provide them. */
  #finalStats: Stats | null = null

  constructor(settings: Settings, emitter: Emitter, options: ClientOptions = {}) {
    const { nodeListener = new NodeAnnouncer(emitter), isBackground = false } = options
    const { native, completionQueue } = openCompletionQueue()
    this.#completionQueue = completionQueue
    this.settings = settings
    this.#clock = settings.clock
    this.#usesFakeCluster = settings.fakeCluster !== null
    this.emitter = emitter

    startDebugLog(native, settings.names)
    this.#native = native
    this.#nativeClient = openNativeClient(native, settings, completionQueue)
    this.#id = this.#nativeClient.id
    this.#closer = new Closer(this, this.#nativeClient, this.#slots)
    this.#queueEntry = completionQueue.addClient(this.#id, this, !this.#usesFakeCluster && !isBackground)
    this.#handleReport = createReportHandler(settings, this.#nativeClient, nodeListener, {
      onStateChange: () => emitter.reportPartitionChange(this),
      onPanic: (message) => this.#handlePanic(message),
    })
    settings.fakeCluster?.retain(this)
    watchExit()
  }

  /** The names of the nodes. That of a partition is the address of its server, once the cluster has named one. */
  get names(): readonly string[] {
    const { sharded, names } = this.settings
    return sharded ? names.map((name, node) => this.#nativeClient.shard(node) ?? name) : names
  }

  /**
   * Locks in memory are freed when they are lost or closed, instead of being left to expire. Otherwise a lock that one
   * of a user's tests leaves behind would block the next.
   */
  get isInMemory(): boolean {
    return this.settings.native.nodes.every(({ memory }) => memory !== undefined)
  }

  toRedisKey(key: string): string {
    return this.settings.native.keyPrefix + key
  }

  // -- The source (see RedisSource)

  get partitions(): readonly Client[] {
    return [this]
  }

  getPartition(): Client {
    return this
  }

  openBackgroundClient(emitter: Emitter): Client {
    return new Client(this.settings, emitter, { isBackground: true })
  }

  acquire(request: LockRequest): Promise<NativeLease> {
    return this.#requestLock('acquire', request)
  }

  tryAcquire(request: LockRequest): Promise<NativeLease | Refusal> {
    return this.#requestLock('try', request)
  }

  connect(timeoutMs: number): Promise<void> {
    return this.#track('connect', undefined, timeoutMs, this.#nativeClient.connect(timeoutMs), null)
  }

  inspect(key: string): Promise<Inspection[]> {
    return this.#track('inspect', key, 0, this.#nativeClient.inspect(key), null)
  }

  inspectEverywhere(key: string): Promise<Inspection[]> {
    return awaitInspections(this.inspectEachNode(key), () => this.stats())
  }

  inspectEachNode(key: string): PendingInspection[] {
    return this.names.map((node, index) => {
      const inspecting = this.#track<[Inspection]>('inspect', key, 0, this.#nativeClient.inspect(key, index), null)
      return { node, result: inspecting.then(([inspection]) => inspection) }
    })
  }

  get hasQuorum(): boolean {
    return this.#finalStats?.hasQuorum ?? this.#nativeClient.hasQuorum()
  }

  get isUnavailable(): boolean {
    return this.isDraining || !this.hasQuorum
  }

  isTooYoungFor(ttl: number): boolean {
    return !this.#finalStats && this.#nativeClient.isTooYoungFor(ttl)
  }

  stats(): Stats {
    return this.#finalStats ?? decodeStats(this.#nativeClient.stats(), this)
  }

  heldLocks(): HeldLock[] {
    return this.isClosed ? [] : this.#nativeClient.locks()
  }

  probeWrites(): void {
    this.#nativeClient.probeWrites()
    this.#scheduleFlush()
  }

  // -- Calls

  #requestLock<T>(kind: 'acquire' | 'try', request: LockRequest): Promise<T> {
    const { key, ttl, signal } = request
    const { ticket } = request.holdOptions
    // Only the client knows the whole prefix, which for a partition has a hash tag.
    if (ticket !== undefined && !isTicketFor(ticket, this.toRedisKey(key as string))) {
      return Promise.reject(wrongTicketError(key))
    }
    if (!this.#closer.admits(request)) return Promise.reject(closedError('lock', key))
    if (signal?.aborted) return Promise.reject(getAbortReason(signal))
    if (ttl < SUSPICIOUS_TTL_MS) this.#warnAboutShortTtl(ttl)
    warnOfSuspiciousKey(key, this.emitter)

    return this.#track(kind, key, ttl, this.#sendAcquire(kind, request), request)
  }

  /**
   * Queues an acquire in the addon, and returns its slot. Passing objects to native code is slow, so the usual calls
   * for one key have functions of their own, which take only numbers and the key.
   */
  #sendAcquire(kind: OperationKind, request: LockRequest): number {
    const { key, keys, ttl, retry, renew, guardedTtl, isLeadership, holdOptions } = request
    const { holdForTtl, shared, limit, maxHold, ticket } = holdOptions
    const flags =
      (renew ? AcquireFlag.Renew : 0) +
      (kind === 'try' ? AcquireFlag.NoWait : 0) +
      (holdForTtl ? AcquireFlag.HoldForTtl : 0) +
      (shared ? AcquireFlag.Shared : 0) +
      toKindFlags(request)

    const needsConfig = limit > 1 || maxHold !== undefined || ticket !== undefined || guardedTtl !== undefined
    if (keys === null && !needsConfig && (retry === null || isPlainWait(retry, this.settings.retry))) {
      return this.#native.acquire(this.#id, key as string, ttl, flags, retry?.wait)
    }

    // The addon treats an undefined property as an absent one.
    const config = {
      limit,
      maxHold,
      guardedTtl,
      isLeadership,
      ticket: ticket && toTicketConfig(ticket),
    } as binding.CallConfig
    return this.#nativeClient.acquireWith(keys ?? [key].flat(), ttl, flags, retry ?? this.settings.retry, config)
  }

  /** Stores a call that the addon has accepted under its slot, and returns the promise that its completion settles. */
  #track<T>(
    kind: OperationKind,
    key: LockKey | undefined,
    ttl: number,
    slot: number,
    request: LockRequest | null,
  ): Promise<T> {
    if (slot === NO_SLOT) return Promise.reject(panicError(OPERATION_NAMES[kind], key))

    const call = new Call(kind, key, ttl, request)
    const promise = createPromise<T>(call)

    this.#slots.calls.set(slot, call)
    const signal = request?.signal
    if (signal) listenForAbort(signal, call, () => this.abandonCall(slot, call, getAbortReason(signal)))
    this.#expectCompletion()
    call.startedAt = this.#turnStartedAt
    this.#closer.onCall(slot, call)
    return promise
  }

  #rejectCalls(createError: (operation: Operation, key: LockKey | undefined) => Error): void {
    for (const [slot, call] of this.#slots.calls) {
      this.abandonCall(slot, call, createError(OPERATION_NAMES[call.kind], call.key))
    }
  }

  /** Rejects a call at once. The engine then releases whatever the nodes have granted to it, and frees the slot. */
  abandonCall(slot: number, call: Call, reason: unknown): void {
    if (call.abandoned) return
    call.abandoned = true
    stopListeningForAbort(call)
    call.reject(reason)

    this.#nativeClient.cancel(slot)
    // A query holds nothing on the nodes, so close() need not wait for its completion.
    if (isQuery(call)) {
      this.#slots.calls.take(slot)
      this.#closer.onProgress()
    }
    this.#scheduleFlush()
  }

  /**
   * Finds the slot of a lock by which this client holds one of the keys. If `id` is given, the lock must have that id.
   * If `shared` is given, it must be a shared (true) or an exclusive (false) lock.
   */
  findSlot(key: LockKey, id?: string, shared?: boolean): number | undefined {
    const slots = [key].flat().map((name) => this.#nativeClient.holder(name, shared))

    return slots.find((slot): slot is number => {
      const lease = slot === null ? undefined : this.#slots.leases.get(slot)
      return lease?.isHeld === true && (id === undefined || lease.id === id)
    })
  }

  #warnAboutShortTtl(ttl: number): void {
    if (!isFirstWarning('TTL')) return

    const risk = 'A lock this short is lost whenever a process or a server pauses for that long'
    const hint = `For ${ttl} seconds, write ${ttl * 1000}`
    this.emitter.warn('TTL', `ttl is in milliseconds, and a call passed a ttl of ${ttl} ms. ${risk}. ${hint}`)
  }

  // -- Serving the leases (see NativeLease)

  onRunStart(lease: NativeLease): void {
    this.#closer.onRunStart(lease)
  }

  onRunEnd(lease: NativeLease): void {
    this.#closer.onRunEnd(lease)
  }

  remaining(slot: number): number {
    return this.#native.remaining(this.#id, slot)
  }

  poll(): void {
    this.#native.tick(this.#id)
    this.#completionQueue.collectNow()
  }

  extend(lease: NativeLease, ttl: number): void {
    if (ttl < SUSPICIOUS_TTL_MS) this.#warnAboutShortTtl(ttl)

    this.#nativeClient.extend(lease.slot, ttl)
    this.#slots.extending.set(lease.slot, lease)
    this.#expectCompletion()
  }

  release(lease: NativeLease): Promise<ReleaseOutcome> {
    return this.#sendRelease(lease, this.#native.release)
  }

  /**
   * Ends the lease, but leaves its key until the TTL is over. If its call lacked `holdForTtl: true`, this releases it.
   */
  holdForTtl(lease: NativeLease): Promise<ReleaseOutcome> {
    return this.#sendRelease(lease, this.#native.holdForTtl)
  }

  /** To the client, a transfer is a release with one more outcome. */
  transfer(lease: NativeLease, ticket: binding.TicketConfig): Promise<ReleaseOutcome> {
    return this.#sendRelease(lease, (_clientId, slot) => this.#nativeClient.transfer(slot, ticket))
  }

  /** Stops renewing the lock of a holder that may still be working. The engine ends it within one TTL. */
  letExpire(lease: NativeLease): void {
    this.#nativeClient.letExpire(lease.slot)
    this.#scheduleFlush()
    this.#closer.onProgress()
  }

  /** Ends a lease that was left to expire without waiting for the engine, because the client is closing. */
  forget(lease: NativeLease): void {
    this.#handleReleased(lease.slot, 'expired')
  }

  #sendRelease(lease: NativeLease, send: (clientId: number, slot: number) => void): Promise<ReleaseOutcome> {
    const { slot } = lease
    const promise = lease.beginRelease()

    this.#slots.releasing.set(slot, lease)
    this.#expectCompletion()
    try {
      send(this.#id, slot)
    } catch (error) {
      // Throwing would replace the result of the user's callback.
      warnInternal('a lock could not be released', error)
      this.#handleReleased(slot, 'unknown')
      this.#closer.onProgress()
    }
    return promise
  }

  // -- Completions

  /**
   * Handles one completion of a batch. No call may be sent from here: the engine has already freed the slots of the
   * batch's later completions, so the call could get such a slot, and with it that completion. Whatever may make a
   * call, as user code may, has to wait for a promise or for `afterBatch`.
   */
  dispatch(fields: Int32Array, offset: number): void {
    const slot = fields[offset + Field.Slot] as number
    const kind = fields[offset + Field.Kind] as RecordKind

    switch (kind) {
      case RecordKind.Granted:
        this.#handleGranted(slot, fields, offset)
        break
      case RecordKind.Released:
        this.#handleReleased(slot, OUTCOMES_BY_CODE[fields[offset + Field.Code] as ReleaseCode])
        break
      case RecordKind.Unconfirmed:
        this.#handleUnconfirmedTransfer(slot)
        break
      case RecordKind.Contended:
        this.#finishCall(slot, kind, takeDetail(this.#nativeClient, slot, this.#slots.calls.get(slot)?.kind === 'try'))
        break
      case RecordKind.Unavailable:
      case RecordKind.TimedOut:
      case RecordKind.Undecided:
      case RecordKind.ConnectFailed:
      case RecordKind.Inspected:
        this.#finishCall(slot, kind, takeDetail(this.#nativeClient, slot))
        break
      case RecordKind.Cancelled:
      case RecordKind.Connected:
        this.#finishCall(slot, kind, NO_DETAIL)
        break
      case RecordKind.Extended:
        this.#finishExtension(slot, fields[offset + Field.Ttl] as number)
        break
      case RecordKind.ExtendFailed:
        this.#finishExtension(slot, null)
        break
      case RecordKind.Lost:
        this.#handleLost(slot, REASONS_BY_CODE[fields[offset + Field.Code] as LossCode])
        break
      case RecordKind.Reports:
        this.#readReports()
        break
      default:
        throw new Error(`unknown kind of record ${kind satisfies never}`)
    }
    this.#closer.onProgress()
  }

  #handleGranted(slot: number, fields: Int32Array, offset: number): void {
    // Only a call for a lock is ever granted, and it stays in its slot until now.
    const call = this.#slots.calls.take(slot) as Call & { request: LockRequest }
    if (call.signal !== null) stopListeningForAbort(call)

    const lease = new NativeLease(this, call.request, fields, offset)
    this.#slots.leases.set(slot, lease)
    call.resolve(lease)
  }

  #handleReleased(slot: number, outcome: ReleaseOutcome): void {
    // This is the slot's final completion, so an extension in flight will not get one of its own.
    this.#slots.extending.take(slot)
    const wasExpected = this.#slots.releasing.take(slot) !== undefined
    this.#slots.leases.take(slot)?.finishRelease(outcome)

    // A lock that was left to expire ends while the client is idle. The queue must check again whether the client may be
    // garbage-collected, which it does for those that it has retained since its last check.
    if (!wasExpected) this.#completionQueue.retain(this.#queueEntry, this)
  }

  #handleUnconfirmedTransfer(slot: number): void {
    const { votes } = takeDetail(this.#nativeClient, slot)
    const lease = this.#slots.leases.get(slot)
    if (lease !== undefined) lease.transferVotes = decodeVotes(votes, this.names, this.isInMemory)

    this.#handleReleased(slot, 'unknown')
  }

  /** Handles the final completion of a call that ends without a lock. */
  #finishCall(slot: number, kind: FailureKind | QueryResultKind, detail: binding.CallDetail): void {
    const call = this.#slots.calls.take(slot)
    if (call === undefined || call.abandoned) return

    stopListeningForAbort(call)
    if (kind === RecordKind.Contended && call.kind === 'try' && !detail.foreign) {
      call.resolve(new Refusal(detail.attempts, decodeHolder(detail.holder, this.isInMemory)?.holder))
    } else if (kind === RecordKind.Connected) {
      call.resolve(undefined)
    } else if (kind === RecordKind.Inspected) {
      call.resolve(decodeInspections(detail.inspections ?? [], this))
    } else {
      call.resolve(rejectWithAsyncStack(() => decodeFailure(this, call, kind, detail)))
    }
  }

  /** `ttl` is null if the extension failed. */
  #finishExtension(slot: number, ttl: number | null): void {
    const lease = this.#slots.extending.take(slot)
    if (lease === undefined) return

    if (ttl === null) lease.failExtension()
    else lease.finishExtension(ttl)
  }

  #handleLost(slot: number, reason: LostReason): void {
    const lease = this.#slots.leases.get(slot)
    if (lease === undefined) return

    // After a release, the engine may already have given the slot to another call, whose details we must not take.
    const { votes } = lease.isReleased ? NO_DETAIL : takeDetail(this.#nativeClient, slot)
    if (!lease.markLost(reason, decodeVotes(votes, this.names, this.isInMemory))) return

    const isCutShort = !lease.isReleased && !this.isInMemory && this.#nativeClient.isCutShort(slot)
    this.#completionQueue.afterBatch(() => {
      lease.reportLoss(reason)

      // The holder may hang, so the lock ends without it. But if the loss has cut its validity short, the remaining keys
      // still keep rivals away from its work. The holder is informed first, since a release lets the next one in.
      if (isCutShort) lease.letExpireInStore()
      else lease.releaseInStore()
    })
  }

  /** Reports are handled after the current batch of completions, because handling them runs user code. */
  #readReports(): void {
    for (;;) {
      const report = this.#nativeClient.takeReport() as Report | null
      if (report === null) return
      this.#completionQueue.afterBatch(() => this.#handleReport(report))
    }
  }

  /**
   * After a panic, the engine sends no more completions, so this ends all locks and rejects all calls in its place. It
   * runs user code, namely the listeners of the locks' signals and of the `lost` event.
   */
  #handlePanic(message: string): void {
    const lostLeases: NativeLease[] = []
    for (const lease of this.#slots.leases.takeAll()) {
      if (!lease.isReleased && lease.markLost('broken', NO_VOTES)) lostLeases.push(lease)
      lease.release()
      lease.finishRelease('unknown')
    }

    this.#rejectCalls(panicError)
    this.#slots.clear()
    this.#closer.onProgress()

    const hint = 'Its locks are lost. Create a new Redlock, and report this with what stderr says of the panic'
    this.emitter.warn('INTERNAL', `native code has panicked, which ends this Redlock: ${message}. ${hint}`)
    for (const lease of lostLeases) lease.reportLoss('broken')
  }

  // -- Closing (see Closer)

  get isDraining(): boolean {
    return this.#closer.isDraining
  }

  /** Whether the client has disconnected. */
  get isClosed(): boolean {
    return this.#finalStats !== null
  }

  limitWaits(limitMs: number): void {
    this.#closer.limitWaits(limitMs)
  }

  drain(): void {
    this.#closer.drain()
  }

  async close({ timeout = DEFAULT_CLOSE_TIMEOUT_MS }: CloseOptions): Promise<void> {
    try {
      await this.endLocks(timeout)
    } finally {
      this.disconnect()
    }
  }

  endLocks(timeoutMs: number): Promise<void> {
    return this.#closer.endLocks(timeoutMs)
  }

  /** Ends the connections. Releases that are still in flight resolve with `'unknown'`. */
  disconnect(): void {
    this.#finalStats = toClosedStats(this.stats())
    try {
      this.#nativeClient.close()
    } catch (error) {
      warnInternal('a native client could not be closed', error)
    }
    this.#completionQueue.removeClient(this.#queueEntry)

    for (const lease of this.#slots.leases.takeAll()) lease.finishRelease('unknown')
    for (const call of this.#slots.calls.takeAll()) call.reject(closedError('lock', call.key))
    this.#slots.clear()
  }

  /** For `TestRedlock.reset()`: ends all calls and locks, but stays open. */
  reset(): void {
    this.#rejectCalls(resetError)
    for (const [, lease] of this.#slots.leases) lease.revoke({ keepsKeys: false })
  }

  shutDown(timeoutMs: number): void {
    // Send the deferred releases that are due. For a lock without `holdForTtl`, this call is a plain release.
    for (const [, lease] of this.#slots.leases) {
      if (lease.isHolderDone) lease.holdForTtlInStore()
    }
    this.#nativeClient.shutdown(timeoutMs)
  }

  // -- Flushing, and staying alive (see CompletionQueue)

  /** An idle client that holds locks must not be garbage-collected, unless it belongs to a test. */
  get isCollectable(): boolean {
    return this.#usesFakeCluster || this.#slots.leases.isEmpty
  }

  get expectsCompletion(): boolean {
    return this.#slots.expectsCompletion
  }

  /** Has the queued request sent, and keeps the client and the event loop alive until its completion arrives. */
  #expectCompletion(): void {
    this.#scheduleFlush()
    this.#completionQueue.retain(this.#queueEntry, this)
  }

  #scheduleFlush(): void {
    if (this.#isFlushScheduled) return

    this.#isFlushScheduled = true
    this.#turnStartedAt = this.#clock.now()
    this.#clock.defer(this.#runScheduledFlush)
  }

  flush(): void {
    if (!this.#isFlushScheduled) return

    this.#isFlushScheduled = false
    if (this.isClosed) return

    try {
      const hasCompletions = this.#native.flush(this.#id)
      if (hasCompletions) this.#completionQueue.collect()
    } catch (error) {
      warnInternal('calls could not be sent', error)
    }
  }
}

/** Tells the engine which kind of call it has, from which it derives what counts as a busy key, and how long to try. */
function toKindFlags({ method, hasOwnWait, needsVerdict }: LockRequest): number {
  if (!needsVerdict) return AcquireFlag.SingleAttempt
  if (!expectsContention(method)) return 0

  const kind = method === 'tryWithLock' ? AcquireFlag.TryWithLock : AcquireFlag.TryAcquire
  return kind + (hasOwnWait ? AcquireFlag.OwnWait : 0)
}

/** Whether a call's policy consists of nothing but its `wait` and the delays of its instance. */
function isPlainWait({ outageWait, retries, retryDelay }: RetryPolicy, instance: RetryPolicy): boolean {
  return outageWait === undefined && retries === undefined && retryDelay === instance.retryDelay
}

/**
 * The settings are valid by now, but this can still fail for lack of resources. In particular, the first client of a
 * process starts the I/O thread, and the addon reports a generic failure if the system has no file descriptors or
 * threads left for it.
 */
function openNativeClient(
  native: typeof binding,
  { native: config, names, fakeCluster }: Settings,
  completionQueue: CompletionQueue,
): binding.NativeClient {
  if (fakeCluster !== null) return fakeCluster.startEngine(config, completionQueue.number)

  try {
    return new native.NativeClient(config, completionQueue.number)
  } catch (error) {
    // napi-rs puts its status into `code`.
    const { code, message } = error as Error & { code?: string }

    if (code === 'QueueFull') {
      const tooMany = new RangeError(`${message}. Close the instances that you no longer need`)
      throw Object.assign(tooMany, { code: 'ERR_OUT_OF_RANGE' })
    }
    if (code === 'GenericFailure') throw startupError(message, names)
    throw error
  }
}
