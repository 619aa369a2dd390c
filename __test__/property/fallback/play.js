'use strict'

// Plays a history of ./plan.js in a world, before the eyes of a referee.

const { LOOK_INTERVAL_MS, Referee } = require('./referee')

/**
 * The nodes and the time of a history. All times are in milliseconds.
 *
 * @typedef {object} World
 * @property {() => number} now
 * @property {(ms: number, fn: () => void) => void} after
 * @property {(ms: number) => Promise<void>} advance lets time pass
 * @property {(fault: object) => Promise<void>} inject begins or ends a fault of the history
 * @property {(instance: number) => number} faultySince since when an instance's nodes can grant nothing, or `Infinity`
 * @property {(ttl: number) => boolean} mayRefuseTtl whether servers may still be too young for this TTL
 * @property {number} slack by how much a deadline may be missed
 * @property {number} maxOvertaken how many later calls may overtake a waiter
 * @property {boolean} [isFaultHidden] whether faulty nodes stay up, so that only the calls show the fault
 * @property {boolean} isExact whether the referee sees every loss of the quorum at its very moment
 */

/** No call of a history takes this long, unless it hangs. */
const MAX_DURATION_MS = 120_000

/** @param {World} world */
async function play(history, world, redlocks) {
  const referee = new Referee(world, redlocks)
  const openIndexes = new Set(redlocks.keys())
  let unfinishedCount = 0

  const schedule = (at, work) => {
    unfinishedCount += 1
    world.after(at - world.now(), () => work().finally(() => (unfinishedCount -= 1)))
  }
  const advanceWhile = async (condition) => {
    while (condition() && referee.violation === null) {
      if (world.now() > MAX_DURATION_MS) throw new Error(`the history does not end:\n${referee.log.join('\n')}`)
      await world.advance(LOOK_INTERVAL_MS)
      referee.look()
    }
  }

  for (const [number, call] of history.calls.entries()) {
    schedule(call.at, () => makeCall({ ...call, number }, redlocks[call.instance], world, referee))
  }
  if (history.closing !== null) {
    schedule(history.closing.at, () => {
      referee.onClose(0)
      openIndexes.delete(0)
      return redlocks[0].close({ timeout: history.closing.timeout })
    })
  }

  for (const fault of history.faults) {
    await advanceWhile(() => world.now() + LOOK_INTERVAL_MS <= fault.at)
    await world.advance(Math.max(0, fault.at - world.now()))
    referee.note(fault.fault === 'restart' ? `node ${fault.node} restarts` : `${fault.count} nodes ${fault.fault}`)
    await world.inject(fault)
    referee.look()
  }
  await advanceWhile(() => unfinishedCount > 0 || world.mayRefuseTtl(Infinity))

  // However long an instance takes to get there, it must end up on its nodes.
  for (const instance of openIndexes) {
    let call
    do {
      call = { number: Infinity, instance, method: 'withLock', key: '{shop}:free', ttl: 5000, options: {}, work: 100 }
      schedule(world.now(), () => makeCall(call, redlocks[instance], world, referee))
      await advanceWhile(() => unfinishedCount > 0)
    } while (call.lock?.degraded && referee.violation === null)
  }

  referee.checkEnd()
  return referee
}

async function makeCall(call, redlock, world, referee) {
  const { number, instance, method, key, ttl, abortAfter } = call
  call.name = `call ${number} of instance ${instance}, ${method}(${key}, ${ttl}, ${JSON.stringify(call.options)}),`

  if (abortAfter !== undefined) {
    const controller = new AbortController()
    call.signal = controller.signal
    world.after(abortAfter, () => controller.abort(new Error('the caller has left')))
  }
  const options = { ...call.options, signal: call.signal }

  const work = async (lock) => {
    referee.onGrant(call, lock)
    await new Promise((resolve) => world.after(call.work, resolve))
    referee.onRelease(call)
  }

  referee.onCall(call)
  try {
    if (method.endsWith('Lock')) {
      await redlock[method](key, ttl, work, options)
    } else {
      const lock = await redlock[method](key, ttl, options)
      if (lock !== null) await work(lock).then(() => lock.release())
    }
    if (call.lock === undefined) referee.onFailure(call, undefined)
  } catch (error) {
    referee.onFailure(call, error)
  }
}

module.exports = { play }
