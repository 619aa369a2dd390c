// What the section "Features" compares. Each contender in `ours` gets a row at each size, beside the best of `others`.

/**
 * @typedef {object} Size
 * @property {number} calls in flight, in all processes together
 * @property {number} [permits] makes the key a semaphore
 * @property {number} [keys] makes each call lock an array of so many keys
 *
 * @typedef {object} Contender
 * @property {string} feature its name in features.mjs
 * @property {string} via the name of an interface in ours.mjs or others.mjs
 *
 * @typedef {object} Comparison
 * @property {string} load its name in loads.mjs
 * @property {Size[]} sizes a usual one, and ten times that
 * @property {Contender[]} ours
 * @property {Contender[]} others
 */

/** @type {(feature: string, ...interfaces: string[]) => Contender[]} */
const through = (feature, ...interfaces) => interfaces.map((via) => ({ feature, via }))

const MAIN_INTERFACES = ['withLock', 'RedlockService', '@WithLock']
const MUTEX_LIBRARIES = ['redis-semaphore', 'redlock-4']
/** The reference for features that no other library has. */
const PLAIN = through('mutex', 'withLock')

const IN_FLIGHT = [{ calls: 32 }, { calls: 320 }]
const CONTENDING = [{ calls: 8 }, { calls: 80 }]
// A semaphore has at most 128 permits, and a call at most 64 keys.
const PERMITS = [12, 120].map((permits) => ({ calls: 320, permits }))
const KEYS = [6, 60].map((keys) => ({ calls: 32, keys }))

/** @type {Comparison[]} */
export const COMPARISONS = [
  {
    load: 'free',
    sizes: IN_FLIGHT,
    ours: through('mutex', ...MAIN_INTERFACES, 'acquire', 'tryWithLock', 'createLock', 'drop-in lock', 'drop-in using'),
    others: through('mutex', ...MUTEX_LIBRARIES),
  },
  {
    load: 'free',
    sizes: IN_FLIGHT,
    ours: through('one node', 'withLock', '@WithLock', 'drop-in lock'),
    others: through('one node', ...MUTEX_LIBRARIES),
  },
  {
    load: 'free',
    sizes: PERMITS,
    ours: through('semaphore', ...MAIN_INTERFACES),
    others: through('semaphore', 'redis-semaphore'),
  },
  {
    load: 'free',
    sizes: KEYS,
    ours: through('array', ...MAIN_INTERFACES, 'drop-in using'),
    others: through('array', 'redlock-4', 'redlock-5'),
  },
  {
    load: 'free',
    sizes: IN_FLIGHT,
    ours: through('extend', 'withLock', '@WithLock', 'drop-in lock'),
    others: through('extend', 'redlock-4'),
  },
  {
    load: 'free',
    sizes: IN_FLIGHT,
    ours: [
      ...through('shared', ...MAIN_INTERFACES),
      ...through('fencing', ...MAIN_INTERFACES),
      ...through('mutex', 'ticket', 'batch'),
      ...through('fallback', 'withLock', '@WithLock'),
      ...through('prom-client', 'withLock', '@WithLock'),
      ...through('OpenTelemetry', 'withLock'),
      ...through('memory', 'withLock'),
    ],
    others: PLAIN,
  },
  {
    load: 'free',
    sizes: IN_FLIGHT,
    ours: through('Postgres', 'withLock', 'acquire'),
    others: through('Postgres', 'pg'),
  },
  {
    load: 'free',
    sizes: KEYS,
    ours: through('Postgres array', 'withLock'),
    others: through('Postgres array', 'pg'),
  },

  {
    load: 'held',
    sizes: IN_FLIGHT,
    ours: through('try-lock', 'tryAcquire', 'tryWithLock', '@TryWithLock', 'drop-in lock'),
    others: through('try-lock', ...MUTEX_LIBRARIES),
  },
  {
    load: 'held',
    sizes: IN_FLIGHT,
    ours: through('Postgres try-lock', 'tryWithLock'),
    others: through('Postgres try-lock', 'pg'),
  },

  // Busy semaphores are in the section "Crowds".
  {
    load: 'contended',
    sizes: CONTENDING,
    ours: through('mutex', ...MAIN_INTERFACES, 'acquire', 'drop-in lock'),
    others: through('mutex', ...MUTEX_LIBRARIES),
  },
  {
    load: 'contended',
    sizes: CONTENDING,
    ours: through('one node', 'withLock'),
    others: through('one node', 'redis-semaphore'),
  },
  {
    load: 'contended',
    sizes: KEYS,
    ours: through('array', 'withLock'),
    others: through('array', 'redlock-4'),
  },
  {
    load: 'contended',
    sizes: CONTENDING,
    ours: through('extend', 'withLock'),
    others: through('extend', 'redlock-4'),
  },
  {
    load: 'contended',
    sizes: CONTENDING,
    ours: [
      ...through('shared', 'withLock'),
      ...through('fencing', 'withLock'),
      ...through('mutex', 'ticket', 'batch'),
      ...through('fallback', 'withLock'),
      ...through('prom-client', 'withLock'),
    ],
    others: PLAIN,
  },
  {
    load: 'contended in one process',
    sizes: CONTENDING,
    ours: through('memory', 'withLock'),
    others: PLAIN,
  },
  // Postgres allows 100 connections, which is enough for the pools of two contenders at a time.
  ...['Postgres', 'Postgres shared'].map((feature) => ({
    load: 'contended',
    sizes: CONTENDING,
    ours: through(feature, 'withLock'),
    others: through(feature, 'pg'),
  })),
]
