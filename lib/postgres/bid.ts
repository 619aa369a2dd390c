// A bid is what a provider has under way for some keys: its place in the local queues, and its attempts in Postgres.
//
// Exclusive calls that follow each other for the same keys share one bid, and each grant goes to the first of them.
// So when a call gives up, the next one goes on where it has stopped. That matters in a backlog of calls with a timeout,
// where the first is always about to give up: if each began anew, none would last long enough to get the lock. Readers do
// not wait for each other, so each has a bid of its own.
//
// For a *time slice* after a grant, each holder hands its transaction over to the bid's next call. Otherwise a process
// would get one short call in for each long one of another process, and its queue would only grow.
//
// A call whose wait is over is *overdue*. Other calls may be ahead of it although nobody holds the key, so it only ends
// when its own bid, or one ahead, has a finding from within its lifetime. Each attempt ends with one.

import { TIMING } from '../options/timing'
import { now } from '../runtime/clock'
import { Attempts, type AttemptsContext, type AttemptsOwner } from './attempts'
import { FullPoolError } from './errors'
import { type Contender, type KeyQueue, Place } from './local-queues'
import type { AdvisoryLocks } from './sql'
import type { Transaction } from './transaction'
import type { Finding, Waiter } from './waiter'

/** What the bids of one provider share. */
export interface BidContext extends AttemptsContext {
  readonly queuesById: Map<string, KeyQueue<Bid>>
}

/** Timeouts are rounded up, so a statement that waits until a deadline may be due this much later. */
const ROUNDING_MS = 2

const HELD_HERE: Finding = { fault: null, isLocal: true, until: Infinity }

export class Bid implements Contender, AttemptsOwner {
  readonly locks: AdvisoryLocks
  readonly place: Place<Bid>
  isHolding = false

  readonly #context: BidContext
  readonly #onEnd: () => void
  /** In the order of their arrival. */
  readonly #waiters = new Set<Waiter>()
  /** Only looked up when it is needed, because a `Set` finds its first entry by skipping the deleted ones. */
  #first: Waiter | undefined
  readonly #overdue = new Set<Waiter>()
  #latestDeadline = 0
  /** Null while the bid holds its locks, and until the next call takes over. */
  #attempts: Attempts | null = null
  #finding: Finding | null = null
  #isNew = true
  #sliceEndsAt = 0

  /** @param onEnd is called when the bid has neither calls nor locks left */
  constructor(context: BidContext, locks: AdvisoryLocks, onEnd: () => void) {
    this.#context = context
    this.locks = locks
    this.#onEnd = onEnd
    this.place = new Place(context.queuesById, context.connections.size, this, locks.ids)
  }

  get shared(): boolean {
    return this.locks.shared
  }

  // -- The calls

  get first(): Waiter | undefined {
    this.#first ??= this.#waiters.values().next().value
    return this.#first
  }

  /** Until when some call may still want the locks. */
  get deadline(): number {
    if (this.#overdue.size === this.#waiters.size) return -Infinity
    return this.#waiters.size === 1 ? (this.first as Waiter).deadline : this.#latestDeadline
  }

  add(waiter: Waiter): void {
    const isNew = this.#isNew
    this.#isNew = false
    this.#waiters.add(waiter)
    this.#latestDeadline = Math.max(this.#latestDeadline, waiter.deadline)

    if (isNew) this.#acquire(this.place.blockedId)
    else new Promise<void>((resolve) => (waiter.startAttempts = resolve)).then(() => this.#acquire(null))

    // A call for free keys needs no timer, since its attempt has timeouts of its own.
    if (isNew && this.place.queue === null) return

    if (waiter.retry.wait === 0) this.#onDeadline(waiter)
    else waiter.atDeadline(() => this.#onDeadline(waiter))
  }

  remove(waiter: Waiter): void {
    if (waiter === this.#first) {
      this.#first = undefined
      // The next call may not live as long as the backoff of this one.
      if (this.place.queue === null) this.hurry()
    }

    this.#waiters.delete(waiter)
    this.#overdue.delete(waiter)
    if (this.#waiters.size > 0 || this.#attempts === null) return

    // A bid that is asking keeps its place until it has left Postgres, where it could refuse the next one.
    this.#attempts.interrupt()
    if (this.place.queue !== null) this.#end()
  }

  // -- The locks

  /** Gets the locks for the first call, or ends the bid if no call is left. */
  async #acquire(blockedId: string | null): Promise<void> {
    this.#attempts = new Attempts(this, this.#context, blockedId)

    await this.#attempts.run(
      (waiter, transaction) => {
        this.#attempts = null
        this.isHolding = true
        this.#sliceEndsAt = now() + TIMING.handoverLimit
        this.place.claim(this.locks.ids)
        waiter.settle(transaction)
        this.report(HELD_HERE)
      },
      () => this.#end(),
    )
  }

  /** Passes the locks of a holder that is done on to the next call. Returns false if the transaction has to end instead. */
  handOver(transaction: Transaction): boolean {
    const next = this.first
    if (next === undefined || now() >= this.#sliceEndsAt || !transaction.canServe(next.ttl)) return false

    next.settle(transaction)
    return true
  }

  /** Must be called when the transaction of a grant has ended. */
  onReleased(): void {
    const next = this.first
    if (next === undefined) {
      this.#end()
      return
    }

    this.isHolding = false
    this.#finding = { ...HELD_HERE, until: now() }
    next.startAttempts?.()
  }

  hurry(): void {
    this.#attempts?.hurry()
  }

  #end(): void {
    this.#onEnd()
    this.place.claim([])
  }

  // -- The verdicts

  /** @param isFinal whether the first call has used up its retries */
  report(finding: Finding | null, isFinal = false): void {
    this.#finding = finding
    if (finding === null) return

    const { first } = this
    if (first !== undefined && !this.#overdue.has(first)) {
      if (isFinal || first.deadline <= now()) this.#overdue.add(first)
      else first.atDeadline(() => this.#onDeadline(first))
    }

    this.judge()
    this.place.announce()
  }

  /** Ends the overdue calls that have a verdict. For the others, it asks for a new finding. */
  judge(): void {
    for (const waiter of this.#overdue) this.#judge(waiter)
  }

  /** Whether another holder is known to be in the call's way. */
  isBlocked(waiter: Waiter): boolean {
    return this.#findVerdict(waiter)?.fault === null
  }

  #onDeadline(waiter: Waiter): void {
    this.#overdue.add(waiter)

    // The only call of a bid awaits the end of its attempt, unless that is far off. To interrupt the attempt would cost the
    // connection, and Postgres could still grant it the key after the call has ended.
    const isAlone = this.#waiters.size === 1 && this.place.queue === null
    if (isAlone && (this.#finding?.until ?? 0) <= waiter.deadline + ROUNDING_MS) this.hurry()
    else this.#judge(waiter)

    // A reader behind a crowd of others is in effect waiting for a connection, and gets the same time for that.
    if (!this.shared || this.place.queue === null) return
    const { answerTimeoutMs } = this.#context
    const giveUp = () => waiter.settle({ fault: new FullPoolError(now() - waiter.startedAt), until: now() })
    waiter.after(answerTimeoutMs, () => this.place.queue?.isCrowded && giveUp())
  }

  #judge(waiter: Waiter): void {
    const verdict = this.#findVerdict(waiter)
    if (verdict !== undefined) {
      waiter.settle(verdict)
      return
    }

    this.place.watch()
    for (const bid of this.place.queue?.admitted ?? [this]) bid.hurry()
  }

  /** If one bid ahead has found the key busy and another has met a fault, the key is busy. */
  #findVerdict({ startedAt }: Waiter): Finding | undefined {
    const { queue } = this.place
    const bids = queue === null ? [this] : [...queue.admitted].filter((bid) => this.#isHeldUpBy(bid, queue))
    const findings = bids.flatMap((bid) => bid.#finding ?? []).filter(({ until }) => until >= startedAt)

    return findings.find(({ fault }) => fault === null) ?? findings[0]
  }

  /** Whether the finding of a bid ahead applies to this one, which for a reader is only so if a writer is in the way. */
  #isHeldUpBy(ahead: Bid, queue: KeyQueue<Bid>): boolean {
    if (!this.shared) return true

    // A reader that queues behind holding readers waits either for a writer in between, or for a connection.
    if (ahead.isHolding) return !ahead.shared || !queue.isCrowded
    // A writer may have been refused by readers, who are not in this bid's way. It then only counts if it goes on waiting.
    return ahead.shared || ahead.deadline > now()
  }
}
