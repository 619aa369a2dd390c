'use strict'

// Two processes make random calls for two keys. The model checks these rules:
//   exclusion   no call gets a key that another holds or keeps, and later holders have larger tokens
//   progress    a call waits only for a holder, or behind another call. A free key is free on the nodes, too
//   time        a lock lasts for its ttl, or with `renew` until maxHold. Then its holder is told, once
//   outcome     each call ends as its options say, and stats() and heldLocks() show it

const assert = require('node:assert/strict')
const { LockContendedError, LockLostError, RedlockClosedError, isLockError } = require('../../..')
const { findToken } = require('../../helpers/token')

const KEYS = ['a', 'b']
const SHORT = 1000
const LONG = 60_000
const MAX_HOLD = 3000
const BRIEF = 500
const FOREVER = 10_000_000
/** A lock that was handed over may last a tenth less. Nodes keep a key a little longer than its holder believes. */
const SURE = 0.85
const RELEASED_BY = 500
/** A waiter that misses its notification retries within this many ms. */
const SOON = 7000

const isWaiting = ({ lock, outcome }) => !lock && !outcome
const overlap = (one, other) => one !== other && one.keys.some((key) => other.keys.includes(key))
const exclude = (one, other) => !(one.shared && other.shared)
const kindOf = ({ how, keys, shared, limit }) => `${how} ${shared ? 'shared ' : ''}${limit ? 'limited ' : ''}${keys}`
const stateOf = ({ lock, isOver, outcome }) => {
  if (isOver) return 'is over'
  if (lock) return lock.isHeld ? 'holds it' : 'has lost it'
  return outcome ? 'got none' : 'waits'
}
/** True if one answer is true, undefined if one is unknown, or else false. */
const any = (answers) => (answers.includes(true) ? true : answers.includes(undefined) ? undefined : false)

class Model {
  calls = []
  hasAllOptions = true
  #lost = []
  #before = 0 // when the present step began
  #closing // the client that closes, and when it ends its locks

  /**
   * `backend` provides the clock and the nodes:
   *
   * - `now()`, and `pass(ms)`, which lets time pass
   * - `settled()` resolves when all calls wait for time to pass. With real servers, this is a guess, so `eventually(check)` repeats
   *   the check until it succeeds
   * - `loseLock(key)` deletes the key on all nodes, and `failNodes(count)` disconnects the first nodes
   * - `isBusy`: a step may take long, since time passes by itself
   * - `isDegraded`: a fallback grants the locks
   * - `hasAllOptions`: calls may use `limit` and `maxHold`, which only the fallback 'local' supports
   */
  constructor(clients, backend) {
    Object.assign(this, { clients, ...backend })
    for (const client of clients) client.on('lost', ({ id, reason }) => this.#lost.push(`${id} ${reason}`))
  }

  toString() {
    return this.calls.map((call) => `${kindOf(call)} ${stateOf(call)}`).join(', ')
  }

  // -- steps

  begin(how, pick) {
    const modes = [
      {},
      {},
      ...(this.hasAllOptions ? [{ limit: 2 }] : []),
      ...(this.fencing ? [] : [{ shared: true }, { shared: true }]),
    ]
    const [client, mode, ttl] = [pick(this.clients), pick(modes), pick([SHORT, LONG])]
    const keys = mode.limit ? [pick(KEYS)] : pick([['a'], ['b'], ['b', 'a']])
    const waitOptions = pick([{ wait: 0 }, { retryCount: 0 }, { wait: BRIEF }, { wait: FOREVER }, { wait: FOREVER }])
    const options = { ...mode, ...waitOptions, renew: pick([true, false]) }
    if (options.renew && this.hasAllOptions && pick([true, false])) options.maxHold = MAX_HOLD
    const controller = new AbortController()
    const call = { how, client, keys, ttl, wait: 0, ...options, since: this.now() }
    call.abort = (reason) => controller.abort(reason)
    // A call with a limit that waits asks for one permit at a time. It may miss the free one until its wait is over.
    const isMissed = call.limit && call.wait > 0
    // A busy machine may need longer than a short wait.
    const isLate = this.isBusy && call.wait === BRIEF
    call.isBlocked = any([
      ...keys.map((key) => this.#isTaken(call, key)),
      this.#isBehind(call),
      isMissed || isLate ? undefined : false,
    ])
    this.calls.push(call)
    const wanted = [keys.length > 1 ? keys : keys[0], ttl]
    const last = { ...options, signal: controller.signal }
    const answer = how === 'withLock' ? this.#withLock(call, wanted, last, pick) : client[how](...wanted, last)
    call.answer = answer.then(
      (value) => {
        if (how !== 'withLock' && value !== null) this.#granted(call, value)
        call.outcome = { value }
      },
      (error) => {
        call.outcome = { error }
      },
    )
  }

  #withLock(call, wanted, options, pick) {
    call.isTry = pick([false, true])
    const own = {
      throwIfLost: pick([false, true]),
      holdForTtl: !call.shared && pick([false, false, true]),
      deferRelease: pick([undefined, undefined, (release) => Object.assign(call, { free: release })]),
    }
    if (own.deferRelease) own.maxHold = options.maxHold ?? Infinity
    const work = (lock) => {
      this.#granted(call, lock)
      return new Promise((resolve, reject) => Object.assign(call, { resolve, reject }))
    }
    Object.assign(call, own)
    return call.client[call.isTry ? 'tryWithLock' : 'withLock'](...wanted, work, { ...options, ...own })
  }

  #granted(call, lock) {
    const { key, signal, ttl, id, permit } = lock
    const [from, to] = [Math.max(call.since, this.#before), this.now()] // between them, the lock was granted
    Object.assign(call, { permit, signal, id, from, to, seen: to })
    const rivals = this.calls.filter((other) => overlap(call, other) && other.permit === permit && exclude(call, other))
    const older = this.calls.slice(0, this.calls.indexOf(call))
    const isAlike = (other) => other.client === call.client && kindOf(other) === kindOf(call) && isWaiting(other)
    // A call leaves the queue when its wait is over or its signal aborts. One that may be skipped then asks again for a
    // second.
    const isQueued = ({ since, wait, limit, shared, reason }) => to - since < wait && !limit && !shared && !reason
    // An error in the caller's own function would only be the result of that function.
    if (rivals.some((other) => this.#has(other) === true)) this.failure ??= `${kindOf(call)} got a key that is taken`
    if (isQueued(call) && older.some((other) => isAlike(other) && isQueued(other)))
      this.failure ??= `${kindOf(call)} has overtaken an older call`
    const token = findToken(lock)
    if (rivals.some((other) => other.lock && findToken(other.lock) >= token))
      this.failure ??= `the token ${token} is not larger`
    if (this.fencing !== token > 0) this.failure ??= `the token is ${token}`
    call.lock = lock
    const shown = [[key].flat(), ttl, signal.aborted]
    if (`${shown}` !== `${[call.keys, call.ttl, false]}`) this.failure ??= `the lock has key, ttl, aborted: ${shown}`
  }

  /** Locks whose holders have not ended their work, whether or not they are lost. */
  held(...hows) {
    return this.calls.filter((call) => call.lock && !call.isOver && hows.includes(call.how))
  }

  async release(call) {
    if (!call) return
    const { isHeld } = call.lock
    const end = this.#endOf(call)
    const answer = await call.lock.release()
    // If the lock expires meanwhile, each answer is right.
    if (!isHeld || this.now() < end)
      assert.equal(answer === 'released', isHeld, `isHeld was ${isHeld}, and release() says '${answer}'`)
    this.#noteEnd(call)
    call.isOver = true
    await assert.rejects(call.lock.extend(), LockLostError)
    assert.equal(await call.lock.release(), answer)
  }

  async extend(call, ttl) {
    if (!call) return
    const since = this.now()
    const { isHeld } = call.lock
    const extended = call.lock.extend(ttl)
    if (!isHeld) this.#noteEnd(call)
    if (!isHeld) return assert.rejects(extended, { code: 'ERR_LOCK_LOST', reason: call.isLost })
    try {
      await extended
    } catch (error) {
      // With real servers, the lock may end before the answer comes.
      if (this.now() === since || this.now() - call.from < SURE * call.ttl) throw error
      return
    }
    call.ttl = ttl ?? call.ttl
    call.extendedAt = this.now()
    if (!call.renew) Object.assign(call, { from: since, to: this.now() }) // maxHold counts from the grant
    const { remaining } = call.lock
    assert.ok(remaining > SURE * call.ttl - this.now() + since && remaining <= call.ttl, `${remaining} ms are left`)
  }

  /** Ends the function of a withLock(), and with `deferRelease` its lock. */
  async finish(call, result) {
    if (!call || call.result) return
    call.result = result
    if (result.error) call.reject(result.error)
    else call.resolve(result.value)
    const { isHeld } = call.lock
    if (call.deferRelease) {
      const end = this.#endOf(call)
      await this.settled()
      const lasts = call.lock.isHeld
      if (this.now() < end) assert.ok(lasts, 'the lock lasts until `release`')
      call.free()
    }
    await call.answer
    this.#noteEnd(call)
    Object.assign(call, { isOver: true, isKept: call.holdForTtl === true && isHeld })
  }

  /**
   * With real servers, a lock may expire between a check and the next step, so it is unknown whether its callback ended
   * first.
   */
  #noteEnd(call) {
    const { reason } = call.signal
    if (reason instanceof LockLostError && !call.isLost)
      Object.assign(call, { isLost: reason.reason, hasJustEnded: true })
  }

  /** Ends a call that waits, and changes nothing after the grant. */
  abort(call) {
    const reason = new Error('enough')
    if (call && isWaiting(call)) call.reason = reason
    call?.abort(reason)
  }

  async loseKey(key) {
    const own = this.calls.filter((call) => call.keys.includes(key))
    const holders = own.filter(({ lock }) => lock?.isHeld)
    if (holders.length === 0 || this.loseLock === null) return
    for (const call of own) call.isUnsure = true // the nodes may keep its other keys
    await this.loseLock(key)
    for (const call of holders) this.#isLost(call, 'gone')
  }

  /** The first client closes, while functions run, some of them without their lock. */
  async end() {
    const [first] = this.clients
    const own = this.calls.filter(({ client }) => client === first)
    for (const call of own) if (isWaiting(call)) call.isClosed = true
    const lasting = own.filter(({ lock, renew, maxHold }) => lock?.isHeld && renew && !maxHold)
    const since = this.now()
    this.#closing = { client: first, end: since + SHORT }
    let isClosed = false
    const closing = first.close({ timeout: SHORT }).then(() => {
      isClosed = true
    })
    await this.check()
    const [last, ...running] = own.filter((call) => call.how === 'withLock' && call.lock && !call.isOver)
    const isEarly = isClosed && this.now() - since < SHORT
    assert.ok(last === undefined || !isEarly, 'close() waits for running functions')
    await assert.rejects(first.acquire('c', SHORT), RedlockClosedError)
    for (const call of running) await this.finish(call, { value: 1 })
    await this.pass(SHORT + 100)
    await closing
    for (const { lock } of own) assert.ok(!lock?.isHeld)
    if (last) assert.ok(last.signal.aborted, 'the last holder is told')
    if (this.isDegraded) return // the fallback may close later than the client, which then tells nothing
    for (const call of lasting) if (!call.isOver) this.#isLost(call, 'closed')
  }

  // -- the model

  /** When the lock expires, if it is not renewed. */
  #endOf({ lock }) {
    return this.now() + lock.remaining
  }

  /** Whether the call has its keys, or keeps them from others. Undefined if that is not certain. */
  #has(call) {
    if (!call.lock) return false
    if (call.lock.isHeld) return true
    if (call.isOver && !call.isKept) return false
    if (this.now() > call.seen + call.ttl + RELEASED_BY) return false
    return call.isKept && !call.isUnsure && this.now() < call.from + SURE * call.ttl ? true : undefined
  }

  #isTaken(call, key) {
    const rivals = this.calls.filter((other) => other !== call && other.keys.includes(key) && exclude(call, other))
    const isPermitTaken = (permit) => any(rivals.map((other) => (other.permit === permit ? this.#has(other) : false)))
    const permits = Array.from({ length: call.limit ?? 1 }, (_, permit) => isPermitTaken(permit))
    if (permits.includes(false)) return false
    return permits.includes(undefined) ? undefined : true
  }

  /** Another call waits for the same keys. It may come first. */
  #isBehind(call) {
    return this.calls.some((other) => overlap(call, other) && isWaiting(other)) ? undefined : false
  }

  // -- checks

  async check() {
    await this.settled()
    await this.eventually(() => this.#checkNow())
    this.#before = this.now()
  }

  async #checkNow() {
    const isFree = (call) => any([...call.keys.map((key) => this.#isTaken(call, key)), this.#isBehind(call)]) === false
    const stuck = () => this.calls.find((call) => isWaiting(call) && isFree(call))
    for (let ms = 0; stuck() && ms < SOON; ms += 50) await this.pass(50)
    if (stuck()) this.failure ??= `${kindOf(stuck())} waits for nobody`
    if (this.failure) assert.fail(this.failure)
    for (const call of this.calls) {
      if (call.lock && !this.#hasEnded(call.client)) this.#checkLock(call)
      if (call.outcome && !call.isChecked) this.#checkOutcome(call)
      call.isChecked = call.outcome !== undefined
    }
    // Only locks of the nodes are counted and listed.
    if (!this.isDegraded) for (const client of this.clients) if (!this.#hasEnded(client)) this.#checkStats(client)
  }

  #hasEnded(client) {
    return client === this.#closing?.client && this.now() >= this.#closing.end
  }

  #checkLock(call) {
    const { lock, signal, renew, maxHold = FOREVER, isLost } = call
    const { isHeld } = lock
    const [least, most] = [this.now() - call.to, this.now() - call.from] // how long ago it was granted
    if (call.isOver) return assert.deepEqual([isHeld, lock.remaining], [false, 0])
    if (isLost) return assert.deepEqual([isHeld, signal.aborted, signal.reason.reason], [false, true, isLost])
    const [sure, end] = renew
      ? [maxHold, Math.max(maxHold + 0.02 * call.ttl + 2, call.ttl)]
      : [SURE * call.ttl, call.ttl]
    if (most < sure) assert.ok(isHeld, `${kindOf(call)} has lost its lock too early`)
    const isExtended = this.now() - call.extendedAt <= call.ttl // even after maxHold
    if (least > end && !isExtended) assert.ok(!isHeld, `${kindOf(call)} has held its lock for too long`)
    if (!isHeld) return this.#isLost(call, renew ? 'maxHold' : 'expired')
    call.seen = this.now()
    return assert.equal(signal.aborted, false)
  }

  #isLost(call, reason) {
    call.isLost = reason
    assert.ok(call.signal.reason instanceof LockLostError)
    if (this.isDegraded) return // a fallback has no events
    const told = this.#lost.filter((one) => one.startsWith(call.id))
    assert.deepEqual(told, [`${call.id} ${reason}`], 'the holder is told once')
  }

  #checkOutcome(call) {
    const { how, keys, lock, outcome, result } = call
    const { value, error } = outcome
    if (how === 'withLock' && lock) {
      const wasLost = call.hasJustEnded ? error : call.isLost
      const isRefused = wasLost && call.throwIfLost && !result.error
      if (!isRefused) return assert.deepEqual(outcome, result)
      return assert.ok(error instanceof LockLostError && error.result === result.value, String(error))
    }
    if (lock) return assert.equal(error, undefined)
    if (call.isClosed) return assert.ok(error instanceof RedlockClosedError, String(error))
    if (call.reason) return assert.equal(error, call.reason)
    assert.notEqual(call.isBlocked, false, `${kindOf(call)} got none, although its keys were free: ${error}`)
    // tryWithLock() does not skip a reader merely because a writer is waiting.
    if (call.isTry && !(call.shared && error)) return assert.deepEqual(outcome, { value: undefined })
    if (how === 'tryAcquire') assert.equal(value, null)
    else {
      assert.ok(error instanceof LockContendedError && isLockError(error), String(error))
      assert.deepEqual([error.key].flat(), keys)
    }
    return assert.ok(this.now() - call.since >= call.wait, 'it gave up too early')
  }

  #checkStats(client) {
    const own = this.calls.filter((call) => call.client === client)
    const count = (is) => own.filter(is).length
    const { held, waiting, acquired, lost } = client.stats()
    const expected = [count(({ lock }) => lock?.isHeld), count(({ lock }) => lock), count(({ isLost }) => isLost)]
    assert.deepEqual([held, acquired, lost], expected, 'stats() has held, acquired, lost')
    // A call that may be skipped is not counted while it pauses between two rounds.
    const pausing = count((call) => isWaiting(call) && call.isTry)
    assert.ok(waiting <= count(isWaiting) && waiting >= count(isWaiting) - pausing, `stats().waiting is ${waiting}`)
    const listed = client.heldLocks().map(({ key, id }) => `${key} ${id}`)
    const known = own.flatMap(({ lock, id, keys }) => (lock?.isHeld ? keys.map((key) => `${key} ${id}`) : []))
    assert.deepEqual(listed.sort(), known.sort(), 'heldLocks() has all locks')
  }
}

module.exports = { Model, KEYS, SHORT, LONG }
