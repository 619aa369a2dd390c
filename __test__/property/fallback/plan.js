'use strict'

// Draws the histories of a FallbackLock. A history is plain data: when the nodes fail and recover, and which calls are
// made meanwhile. Every fault has an end, and most histories have a queue that outlasts it.

const { randomFrom } = require('../multi-process/random')

const MAX_TTL = 10_000
/** Servers that have restarted grant the first of these much sooner than the second. */
const TTLS = [2000, 9000]
const HOT_KEYS = ['{shop}:a', '{shop}:b']

function createDice(seed) {
  const random = randomFrom(seed)
  const below = (limit) => Math.floor(random() * limit)
  return { below, pick: (...values) => values[below(values.length)], percent: (chance) => below(100) < chance }
}

const byTime = (one, other) => one.at - other.at

/** A history for nodes in memory, which can stop and restart. Its calls use every method and most options. */
function drawVirtualHistory(seed) {
  const dice = createDice(seed)
  const duration = 15_000
  const instanceCount = dice.pick(1, 1, 2)
  const isVaried = dice.percent(60)
  const ttls = dice.percent(30) ? TTLS : [TTLS[0]]

  const calls = drawArrivals(dice, duration).map((arrival) => ({
    ...arrival,
    instance: dice.below(instanceCount),
    method: 'withLock',
    ttl: dice.pick(...ttls),
    options: {},
    ...(isVaried && drawVariation(dice, arrival.key)),
  }))
  const closing = dice.percent(15) ? { at: dice.below(duration), timeout: dice.pick(0, 1000) } : null

  return { instanceCount, fallback: dice.pick('local', 'redlock'), faults: drawFaults(dice, duration), calls, closing }
}

/** A history for real servers, which have `fault` once briefly and once for long. No call of it may fail. */
function drawRealHistory(seed, fault) {
  const dice = createDice(seed)
  const instanceCount = dice.pick(1, 2)

  const faults = []
  let at = 0
  for (const length of dice.pick([400, 7000], [7000, 400])) {
    at += dice.pick(300, 1500)
    faults.push({ at, fault, count: dice.pick(2, 3) })
    at += length
    faults.push({ at, fault, count: 0 })
  }

  const calls = drawArrivals(dice, at, [250, 1500]).map((arrival) => ({
    ...arrival,
    instance: dice.below(instanceCount),
    method: 'withLock',
    ttl: TTLS[1],
    options: { wait: 600_000 },
  }))
  return { instanceCount, fallback: 'local', faults, calls, closing: null }
}

/**
 * A history for real servers that stay up, but give no votes. Each call has to give up on them by itself, which only one
 * with the default wait does. A crowd is then half served by the fallback when the fault ends, and new calls arrive.
 */
function drawBacklogHistory(seed, fault) {
  const dice = createDice(seed)
  const end = 12_500 + dice.below(1000)
  const faults = [
    { at: 300, fault, count: dice.pick(2, 3) },
    { at: end, fault, count: 0 },
  ]

  const crowdGap = dice.pick(1, 10)
  const crowd = Array.from({ length: 90 }, (_, index) => ({ at: 500 + index * crowdGap, key: HOT_KEYS[0] }))
  const later = Array.from({ length: 5 }, (_, index) => ({
    at: end + 200 + index * 300,
    key: dice.pick(...HOT_KEYS, `{shop}:free${index}`),
  }))

  const call = { instance: 0, method: 'withLock', ttl: TTLS[1], options: {}, work: 100 }
  const calls = [...crowd, ...later].map((arrival) => ({ ...arrival, ...call }))
  return { instanceCount: 1, fallback: 'local', faults, calls, closing: null }
}

/** Draws a crowd for one key and steady calls after it. Without those, no new call can notice a recovery. */
function drawArrivals(dice, duration, gaps = [250, 900, 3000, Infinity]) {
  const crowdAt = dice.below(duration / 2)
  const crowdGap = dice.pick(1, 30)
  const arrivals = Array.from({ length: dice.pick(5, 30, 60) }, (_, index) => ({
    at: crowdAt + index * crowdGap,
    key: HOT_KEYS[0],
  }))

  const gap = dice.pick(...gaps)
  for (let at = dice.below(500); at < duration; at += gap + dice.below(100)) {
    arrivals.push({ at, key: dice.pick(...HOT_KEYS, `{shop}:free${at}`) })
  }
  // A few holders outlast the time for which calls stay in the fallback after an outage.
  const drawWork = () => (dice.percent(3) ? 5000 : dice.pick(20, 100, 300))
  return arrivals.map((arrival) => ({ ...arrival, work: drawWork() })).sort(byTime)
}

function drawVariation(dice, key) {
  const method = dice.pick('withLock', 'withLock', 'acquire', 'tryWithLock', 'tryAcquire')
  const options = dice.percent(40) ? { wait: dice.pick(0, 200, 1500, 5000, 12_000) } : {}
  const abortAfter = dice.percent(10) ? dice.pick(0, 300, 1000, 4000) : undefined

  switch (dice.below(10)) {
    case 0:
      return { method, abortAfter, options: { ...options, shared: true } }
    case 1:
      return { method, abortAfter, options: { ...options, limit: 2 }, key: '{shop}:permits' }
    case 2:
      return { method, abortAfter, options, key: [...new Set([key, ...HOT_KEYS])] }
    default:
      return { method, abortAfter, options }
  }
}

function drawFaults(dice, duration) {
  const faults = []
  let at = dice.below(2000)

  const stop = (count, length) => {
    faults.push({ at, fault: 'stop', count }, { at: at + length, fault: 'stop', count: 0 })
    at += length
  }
  const flap = (downtime, uptime) => {
    for (let left = 2 + dice.below(4); left > 0; left -= 1) {
      stop(2, downtime)
      at += uptime
    }
  }
  const restart = (pause) => {
    for (let node = dice.below(3); node < 3; node += 1) {
      faults.push({ at, fault: 'restart', node })
      at += pause
    }
  }

  for (; at < duration; at += dice.pick(300, 1500, 2500, 6000)) {
    dice.pick(
      () => stop(1, 2000),
      () => stop(dice.pick(2, 3), 100),
      () => stop(dice.pick(2, 3), dice.pick(1500, 2900, 3100, 4000, 8000)),
      () => stop(dice.pick(2, 3), dice.pick(1500, 2900, 3100, 4000, 8000)),
      () => flap(dice.pick(100, 1200, 3200), dice.pick(20, 300, 1500, 2500)),
      () => restart(dice.pick(100, 1500)),
    )()
  }
  return faults
}

module.exports = { drawVirtualHistory, drawRealHistory, drawBacklogHistory, MAX_TTL }
