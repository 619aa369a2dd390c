'use strict'

// Judges a history by the promises of docs/operations/fallbacks.md. The referee sees only what a user can see: calls,
// locks, events and `stats()`.

const assert = require('node:assert/strict')
const { LockContendedError, QuorumUnavailableError, RedlockClosedError } = require('../../..')

// The figures of the guide. They are not imported, so that a change to the library's would be noticed.
const SWITCH_MS = 3000
const SLOW_SWITCH_MS = 7550
const STAY_MS = 3000
const RETURN_MS = STAY_MS + 1000
const MIRROR_TTL_MS = 2000
const DEFAULT_WAIT_MS = 25_000
const DEFAULT_OUTAGE_WAIT_MS = 6550

/** How often the referee looks at the nodes, besides at every event. */
const LOOK_INTERVAL_MS = 50
/** A quarantine ends without an event, so an instance may take this long to notice that a quorum is back. */
const NOTICE_MS = 500

/** What the referee knows of one FallbackLock. */
class Observed {
  /** Since when the instance has had a quorum, or has lacked one. The other of the two is infinite. */
  quorumSince = 0
  lostSince = Infinity
  /** Like `lostSince`, but not ended by a quorum that the instance may not have noticed. */
  seemsLostSince = Infinity
  /** The last moment at which the instance had a reason to use its fallback. */
  outageSeenAt = -Infinity
  /** The last moment of an outage in which all its calls had switched. */
  switchedAt = -Infinity
  /** When a call's wait has first ended in the present loss of the quorum. From then on, new calls may fall back. */
  trippedAt = Infinity
  /** When its nodes were last faulty, and when they first granted a lock to a call that began after that. */
  faultSeenAt = -Infinity
  provenSince = 0
  isDegraded = false
  isClosed = false

  constructor(redlock) {
    this.redlock = redlock
  }
}

class Referee {
  /** What has happened so far, in words. */
  log = []
  /** The first rule that was broken, or null. */
  violation = null
  fallbackGrantCount = 0

  #world
  #instances
  #waiters = new Set()
  #holders = new Set()
  #releasedAt = 0

  constructor(world, redlocks) {
    this.#world = world
    this.#instances = redlocks.map((redlock) => new Observed(redlock))

    for (const instance of this.#instances) {
      instance.redlock.on('degraded', ({ degraded }) => this.#onDegraded(instance, degraded))
      instance.redlock.on('nodeDown', () => this.look())
      instance.redlock.on('nodeUp', () => this.look())
    }
  }

  note(text) {
    this.log.push(`${String(Math.round(this.#world.now())).padStart(6)} ms  ${text}`)
  }

  // -- What the history reports

  onCall(call) {
    this.note(`${call.name} begins`)

    // After a blip, a key stays in the fallback for a while if it is in use there.
    const isInFallback = (other) => other.lock?.degraded ?? other.isFollower
    const keepsKey = (other) => other.instance === call.instance && haveCommonKey(call, other) && isInFallback(other)
    const instance = this.#instances[call.instance]
    call.isFollower = instance.trippedAt !== Infinity || [...this.#waiters, ...this.#holders].some(keepsKey)

    const joinsReturn = instance.lostSince === Infinity && (call.isFollower || this.#continuesOutage(instance))
    call.hasLongTtl = joinsReturn && this.#world.mayRefuseTtl(call.ttl)

    this.#waiters.add(
      Object.assign(call, { began: this.#world.now(), reallyBegan: performance.now(), overtakenCount: 0 }),
    )
  }

  onGrant(call, lock) {
    this.note(`${call.name} gets its lock from the ${lock.degraded ? 'fallback' : 'nodes'}`)
    this.look()
    this.#waiters.delete(call)

    const instance = this.#instances[call.instance]
    if (lock.degraded) {
      this.fallbackGrantCount += 1
      this.#checkFallbackIsNeeded(call, instance)
    } else if (instance.lostSince === Infinity) {
      if (this.#age(instance.quorumSince) > RETURN_MS) instance.outageSeenAt = -Infinity
      if (call.began > instance.faultSeenAt) instance.provenSince = Math.min(instance.provenSince, this.#world.now())
    }
    this.#checkExclusion(call, lock)
    this.#checkExclusionAcrossStores(call, lock)
    this.#checkOrder(call)

    this.#holders.add(Object.assign(call, { lock }))
  }

  onRelease(call) {
    this.#holders.delete(call)
    this.#releasedAt = this.#world.now()
  }

  /** @param error undefined if the call has skipped its work */
  onFailure(call, error) {
    this.note(`${call.name} ends with ${error?.message ?? 'a skip'}`)
    this.look()
    this.#waiters.delete(call)

    if (error !== undefined && error === call.signal?.reason) return
    if (error instanceof RedlockClosedError && this.#instances[call.instance].isClosed) return

    // A call that has only waited behind one with too long a TTL knows of neither a holder nor an outage.
    const wasBehindLongTtl = error instanceof QuorumUnavailableError && this.#world.mayRefuseTtl(Infinity)
    const isBusy = (error === undefined || error instanceof LockContendedError) && !isForFreeKey(call)
    // On real servers, a wait ends in real time, even if a busy machine slows the world's clock down.
    const waitedMs = this.#world.isExact ? this.#age(call.began) : performance.now() - call.reallyBegan
    const hasWaited = waitedMs >= getWait(call) - this.#world.slack
    this.#expect(
      (isBusy || wasBehindLongTtl) && hasWaited,
      `${call.name} fails only if its key is busy for its whole wait`,
    )
  }

  onClose(index) {
    this.note(`instance ${index} closes`)
    this.#instances[index].isClosed = true
  }

  #onDegraded(instance, isDegraded) {
    this.note(`instance ${this.#instances.indexOf(instance)} has degraded: ${isDegraded}`)

    const isConsistent = isDegraded !== instance.isDegraded && isDegraded === instance.redlock.stats().degraded
    this.#expect(isConsistent, 'the degraded events alternate, and agree with stats()')
    instance.isDegraded = isDegraded
  }

  // -- The passing of time

  look() {
    const now = this.#world.now()

    for (const [index, instance] of this.#instances.entries()) {
      if (this.#world.faultySince(index) !== Infinity) {
        instance.faultSeenAt = now
        instance.provenSince = Infinity
      }

      const { hasQuorum, nodes } = instance.redlock.stats()
      const hasLostItForLong =
        instance.lostSince !== Infinity && this.#age(instance.seemsLostSince) >= SWITCH_MS - LOOK_INTERVAL_MS
      if (hasLostItForLong || (!hasQuorum && this.#continuesOutage(instance))) instance.outageSeenAt = now
      if (!hasQuorum && this.#age(instance.lostSince) > SWITCH_MS + this.#world.slack) instance.switchedAt = now
      if (hasQuorum && instance.lostSince !== Infinity) this.#onQuorumBack(instance)

      instance.quorumSince = hasQuorum ? Math.min(instance.quorumSince, now) : Infinity
      instance.lostSince = hasQuorum ? Infinity : Math.min(instance.lostSince, now)

      const mayBeUnnoticed = nodes.some(isQuarantined) && this.#age(instance.quorumSince) <= NOTICE_MS
      instance.seemsLostSince =
        hasQuorum && !mayBeUnnoticed ? Infinity : Math.min(instance.seemsLostSince, instance.lostSince)
    }

    for (const call of this.#waiters) {
      this.#noteEndOfWait(call)
      this.#noteExpiry(call)
      this.#checkProgress(call)
    }
  }

  #onQuorumBack(instance) {
    instance.trippedAt = Infinity

    for (const call of this.#waiters) {
      if (this.#instances[call.instance] === instance) call.hasLongTtl ||= this.#world.mayRefuseTtl(call.ttl)
    }
  }

  /** A call whose wait ends while the nodes cannot serve it may fall back, however short the fault has been. */
  #noteEndOfWait(call) {
    const instance = this.#instances[call.instance]
    const outageWait = call.options.wait ?? Math.min(getWait(call), DEFAULT_OUTAGE_WAIT_MS)
    // A call does not wait at all if the outage is already older than its wait.
    if (this.#age(Math.min(call.began, instance.lostSince)) < outageWait - 1) return

    call.hasLongTtl ||= this.#wasTtlRefusedLately(call)
    if (call.hasLongTtl) instance.outageSeenAt = this.#world.now()
    if (instance.lostSince !== Infinity) {
      call.hasRunOut = true
      instance.trippedAt = Math.min(instance.trippedAt, this.#world.now())
      this.#noteFollowers(call)
    }
  }

  /** A lock that is not renewed can expire in the fallback while its call waits for a holder on the nodes. */
  #noteExpiry(call) {
    if (call.method.endsWith('Lock') || this.#age(call.began) < call.ttl - LOOK_INTERVAL_MS) return

    const instance = this.#instances[call.instance]
    const isReturning = instance.isDegraded && instance.lostSince === Infinity
    call.mayHaveExpired ||= isReturning && this.#findRivals(call).some(({ lock }) => !lock.degraded)
  }

  /** Those who wait for the same key follow a call into the fallback, so that they keep their order. */
  #noteFollowers(call, followers = new Set()) {
    for (const other of this.#waiters) {
      if (followers.has(other) || other.instance !== call.instance || !haveCommonKey(call, other)) continue

      other.isFollower = true
      this.#noteFollowers(other, followers.add(other))
    }
  }

  /** Servers have been old enough for a TTL for some time if they would grant one that is so much longer. */
  #wasTtlRefusedLately({ ttl }) {
    return this.#world.mayRefuseTtl(ttl + RETURN_MS)
  }

  #continuesOutage(instance) {
    return this.#age(instance.outageSeenAt) <= STAY_MS + NOTICE_MS + LOOK_INTERVAL_MS
  }

  // -- The rules

  #checkFallbackIsNeeded(call, instance) {
    if (call.hasLongTtl && this.#wasTtlRefusedLately(call)) return

    const backSince = this.#world.isFaultHidden ? instance.provenSince : instance.quorumSince
    const isInTime = this.#age(backSince) <= RETURN_MS
    this.#expect(isInTime, `${call.name} does not use the fallback ${RETURN_MS} ms after the nodes are back`)

    const hasReason = call.isFollower || call.began >= instance.trippedAt || this.#continuesOutage(instance)
    if (this.#world.isExact) this.#expect(hasReason, `${call.name} does not fall back for a blip`)
  }

  #checkProgress(call) {
    const { slack, faultySince } = this.#world
    const overtime = call.method === 'tryWithLock' ? DEFAULT_OUTAGE_WAIT_MS : 0
    this.#expect(this.#age(call.began) <= getWait(call) + overtime + slack, `${call.name} ends with its wait`)

    if (!isForFreeKey(call) && this.#holders.size > 0) return

    // An instance can only notice a fault of its nodes once it sends them something.
    const noticeableSince = Math.max(faultySince(call.instance), call.began)
    const outageSince = Math.min(this.#instances[call.instance].lostSince, noticeableSince)
    const switchMs = this.#world.isFaultHidden ? SLOW_SWITCH_MS : SWITCH_MS
    const dueAt = Math.max(outageSince + switchMs, call.began, isForFreeKey(call) ? 0 : this.#releasedAt)
    this.#expect(
      this.#age(dueAt) <= slack,
      `${call.name} does not wait for the nodes after ${switchMs} ms of an outage`,
    )
  }

  #checkExclusion(call, lock) {
    const rivals = this.#findRivals(call).filter((other) => other.lock.degraded === lock.degraded)
    this.#expect(rivals.length < (call.options.limit ?? 1), `${call.name} has no rival in the store of its lock`)
  }

  /** Apart from the exceptions of the guide, the nodes and the fallback do not both grant a key. */
  #checkExclusionAcrossStores(call, lock) {
    const rivals = this.#findRivals(call)
    if (rivals.length < (call.options.limit ?? 1)) return

    // A holder that has had a rival on the nodes has to queue there, so further ones may come first.
    const inFallback = lock.degraded ? [call] : rivals.filter((other) => other.lock.degraded)
    const isExcused = inFallback.some((holder) => holder.hasHadRival || this.#mayLackMirror(holder, call))
    for (const holder of inFallback) holder.hasHadRival = true

    this.#expect(isExcused, `${call.name} has no rival in the other store`)
  }

  /** Whether a holder in the fallback may be without its key on the nodes at the moment when `call` gets its lock. */
  #mayLackMirror(holder, call) {
    const instance = this.#instances[holder.instance]
    const isCutOff = instance.quorumSince === Infinity || this.#world.faultySince(holder.instance) !== Infinity
    if (instance.isClosed || isCutOff || this.#world.isFaultHidden) return true
    if (holder === call) return this.#world.mayRefuseTtl(MIRROR_TTL_MS)

    const { switchedAt, quorumSince } = this.#instances[call.instance]
    const hadSwitched = switchedAt >= quorumSince - LOOK_INTERVAL_MS
    return !hadSwitched && this.#age(instance.quorumSince) <= STAY_MS
  }

  #findRivals(call) {
    const conflicts = (other) => haveCommonKey(call, other) && !(call.options.shared && other.options.shared)
    return [...this.#holders].filter((other) => other.lock.isHeld && conflicts(other))
  }

  #checkOrder(call) {
    // A call that has run out of time tries at once, whoever is ahead.
    const hasTime = (one) => !one.hasLongTtl && !one.hasRunOut && this.#age(one.began) < getWait(one) - 1
    const waitsInOrder = (one) => isPlain(one) && hasTime(one) && !one.mayHaveExpired
    if (!waitsInOrder(call)) return

    for (const other of this.#waiters) {
      const isAhead = other.number < call.number && other.instance === call.instance && other.key === call.key
      if (!isAhead || !waitsInOrder(other)) continue

      other.overtakenCount += 1
      this.#expect(other.overtakenCount <= this.#world.maxOvertaken, `${call.name} does not overtake ${other.name}`)
    }
  }

  /** Called once all calls have ended, and each open instance has had one more lock after the last fault. */
  checkEnd() {
    for (const { redlock, isClosed } of this.#instances) {
      const { held, waiting, degraded } = redlock.stats()
      this.#expect(held + waiting === 0 && (isClosed || !degraded), 'nothing stays held, waiting or degraded')
    }
  }

  /** Throws if a rule was broken, with the history up to that moment. */
  assertNoViolation(title) {
    if (this.violation !== null) assert.fail(`${title}:\n${this.violation}`)
  }

  #expect(holds, rule) {
    if (!holds) this.violation ??= `${this.log.join('\n')}\nAt ${this.#world.now()} ms, it is not true that ${rule}.`
  }

  #age(time) {
    return this.#world.now() - time
  }
}

const getWait = ({ method, options }) => options.wait ?? (method.startsWith('try') ? 0 : DEFAULT_WAIT_MS)
const isForFreeKey = ({ key }) => typeof key === 'string' && key.includes('free')
const isQuarantined = ({ state }) => state === 'quarantined'
const isPlain = ({ key, options }) => typeof key === 'string' && !options.shared && !options.limit
const haveCommonKey = (one, other) => [one.key].flat().some((key) => [other.key].flat().includes(key))

module.exports = { Referee, LOOK_INTERVAL_MS }
