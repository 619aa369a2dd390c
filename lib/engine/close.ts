// The end of an instance. Draining rejects waiting calls. close() drains, lets running sections finish, takes away
// the remaining locks, and ends the connections. At the end of the process, locks are released if the nodes answer quickly.

import { now, sleep } from '../clock'
import { closedError } from '../errors/messages'
import { IS_RELEASED, internals, REVOKE } from '../lock'
import { warnInternal } from '../warnings'
import { Completion } from './completion'
import { openCompletionQueue } from './completion-queue'

/** How long holders have by default. Jest and Vitest end a hook after 5 s. */
export const DEFAULT_CLOSE_TIMEOUT_MS = 4000

/** The name of an instance's flag: whether it was drained or closed. All copies of this package share the symbol. */
export const IS_DRAINING = Symbol.for('quorlock.isDraining')

/** The method that rejects new and waiting calls, while held locks stay. The NestJS module calls it, perhaps from another copy. */
export const DRAIN = Symbol.for('quorlock.drain')

/** All copies of this package share one listener. Otherwise Node.js warns after ten reloads. */
const AT_EXIT = Symbol.for('quorlock.atExit')
const EXIT_BUDGET_MS = 100

/** The time between two checks whether the last nodes have answered. */
const QUIET_PAUSE_MS = 2

/** Native code answers a release within nodeTimeout. close() waits this much longer before it goes on. */
const GRACE_MS = 1000

/**
 * Ends all waiting calls. Held locks stay held, and are renewed.
 *
 * @param {import('./client').RedlockClient} client
 */
export function drainClient(client) {
  client.isClosing = true
  client.rejectCalls(closedError)
}

/**
 * The client must be drained.
 *
 * @param {import('./client').RedlockClient} client
 */
export async function closeClient(client, timeout) {
  const since = client.clock.now()
  await until(client, nothingIsHeld(client), timeout)
  revokeAll(client)
  const answered = () => client.heldCount === 0 && client.route.pending === 0
  const left = timeout - (client.clock.now() - since)
  await until(client, answered, Math.max(left, client.settings.native.nodeTimeout + GRACE_MS))
  if (!client.usesFakeCluster) await quiet(client.nativeClient, client.settings.native.nodeTimeout)
}

/** A quorum has answered each release. This waits for the other nodes before their connections end. */
async function quiet(nativeClient, ms) {
  const end = now() + ms
  while (!nativeClient.isQuiet() && now() < end) await sleep(QUIET_PAUSE_MS)
}

/**
 * Ends the connections. Releases without an answer resolve to 'unknown'.
 *
 * @param {import('./client').RedlockClient} client
 */
export function disconnect(client) {
  client.isClosed = true
  try {
    client.nativeClient.close()
  } catch (error) {
    warnInternal('a native client could not be closed', error)
  }
  client.completionQueue.removeRoute(client.route)
  for (const lock of client.locks.splice(0)) {
    if (lock !== undefined) internals.released(lock, Completion.UNKNOWN)
  }
  for (const call of client.calls.splice(0)) call?.reject(closedError('lock', call.key))
}

/**
 * Returns a function that tells whether no lock is held, and no section is running. No lock is granted while the client
 * closes, so each slot is passed only once for all calls of that function.
 */
function nothingIsHeld(client) {
  let slot = 0
  return () => {
    while (slot < client.locks.length && !client.locks[slot]?.isHeld) slot += 1
    return slot >= client.locks.length && !isRunning(client)
  }
}

/** A section whose lock was lost may still be cleaning up. One that has released its lock itself is not waited for. */
function isRunning({ running }) {
  for (const lock of running.keys()) if (!lock[IS_RELEASED]) return true
  return false
}

export function revokeAll(client) {
  for (const lock of client.locks) lock?.[REVOKE]()
}

/** Resolves when `done()` is true, or after `ms`. Each answer of native code and each loss leads to a check. */
function until(client, done, ms) {
  if (done()) return Promise.resolve()
  return new Promise((resolve) => {
    const end = () => {
      stop()
      client.onProgress = null
      resolve(undefined)
    }
    const stop = client.clock.after(ms, end)
    client.onProgress = () => {
      if (done()) end()
    }
  })
}

let isExitWatched = false

/** Releases all locks when the process or the worker ends. */
export function watchExit() {
  if (isExitWatched) return
  isExitWatched = true
  if (process[AT_EXIT] === undefined) {
    Object.defineProperty(process, AT_EXIT, { value: [] })
    process.once('exit', () => {
      for (const release of process[AT_EXIT]) release()
    })
  }
  process[AT_EXIT].push(releaseAll)
}

function releaseAll() {
  const deadline = now() + EXIT_BUDGET_MS
  for (const client of openCompletionQueue().completionQueue.clients()) {
    try {
      client.nativeClient.shutdown(Math.max(1, Math.round(deadline - now())))
    } catch (error) {
      warnInternal('locks could not be released at exit', error)
    }
  }
}
