// Shuts a client down. Once `Client.drain()` has rejected the waiting calls, that takes two steps:
// `closeClient` gives the holders time to finish and then revokes the remaining locks, and `disconnect` ends the
// connections. If the process exits without `close()`, an exit hook releases the locks, provided that the nodes reply
// quickly.

import type * as binding from '../../src/binding/binding'
import { closedError } from '../errors/messages'
import { TIMING } from '../options/options'
import { now, sleep } from '../runtime/clock'
import { warnInternal } from '../runtime/warnings'
import type { Client } from './client'
import { Completion } from './completion'
import { openCompletionQueue } from './completion-queue'

/** How long `close()` waits for holders by default. It is below the 5 s after which Jest and Vitest abort a hook. */
export const DEFAULT_CLOSE_TIMEOUT_MS = 4000

/**
 * The engine completes a release within `nodeTimeout`, and a transfer within twice that. `close()` waits this much longer
 * before it gives up.
 */
const RELEASE_GRACE_MS = 1000

/** How often `close()` checks whether the slowest nodes have replied. */
const REPLY_POLL_INTERVAL_MS = 2

/** Waits up to `timeoutMs` for the holders of a drained client, revokes their locks, and waits for the releases. */
export async function closeClient(client: Client, timeoutMs: number): Promise<void> {
  const { nodeTimeout } = client.settings.native
  const startedAt = client.clock.now()

  await waitFor(client, createHoldersDoneCheck(client), timeoutMs)
  revokeAll(client)

  const isSettled = () => client.heldCount === 0 && client.route.pending === 0
  const remainingMs = timeoutMs - (client.clock.now() - startedAt)
  await waitFor(client, isSettled, Math.max(remainingMs, 2 * nodeTimeout + RELEASE_GRACE_MS))

  if (!client.usesFakeCluster) await waitForReplies(client.nativeClient, nodeTimeout)
}

export function revokeAll(client: Client): void {
  for (const lease of client.leases) lease?.revoke()
}

/** Ends the connections. Releases that are still in flight resolve with `'unknown'`. */
export function disconnect(client: Client): void {
  client.isClosed = true
  try {
    client.nativeClient.close()
  } catch (error) {
    warnInternal('a native client could not be closed', error)
  }
  client.completionQueue.removeRoute(client.route)

  for (const lease of client.leases.splice(0)) lease?.finishRelease(Completion.UNKNOWN)
  for (const call of client.calls.splice(0)) call?.reject(closedError('lock', call.key))
}

/**
 * Returns a function that checks whether no lock is held and no `withLock` callback is running. A drained client grants
 * new locks only to such callbacks, so each check resumes at the slot where the previous one stopped, instead of scanning
 * all slots again.
 */
function createHoldersDoneCheck(client: Client): () => boolean {
  let slot = 0

  return () => {
    while (slot < client.leases.length && !client.leases[slot]?.isHeld) slot += 1
    return slot >= client.leases.length && !hasRunningCallback(client)
  }
}

/**
 * A callback whose lock was lost counts, because it may still be cleaning up. A callback that has released its lock
 * itself does not, unless it has transferred the lock: a ticket that it fails to send would block the key.
 */
function hasRunningCallback({ running }: Client): boolean {
  for (const lease of running) {
    if (!lease.isReleased || lease.isTransferred) return true
  }
  return false
}

/** Resolves once `isDone()` is true, or after `timeoutMs`. The condition is checked after each completion or loss. */
function waitFor(client: Client, isDone: () => boolean, timeoutMs: number): Promise<void> {
  if (isDone()) return Promise.resolve()

  return new Promise((resolve) => {
    const finish = () => {
      cancelTimer()
      client.onProgress = null
      resolve()
    }

    const cancelTimer = client.clock.after(timeoutMs, finish)
    client.onProgress = () => {
      if (isDone()) finish()
    }
  })
}

/** A release completes as soon as a quorum has replied. This waits for the other nodes before we disconnect them. */
async function waitForReplies(nativeClient: binding.NativeClient, timeoutMs: number): Promise<void> {
  const deadline = now() + timeoutMs
  while (!nativeClient.isQuiet() && now() < deadline) await sleep(REPLY_POLL_INTERVAL_MS)
}

// -- Process exit

/**
 * The property of `process` that lists the exit hooks of all copies of this package. They share one `exit` listener,
 * because Node.js would otherwise warn about a listener leak after ten reloads.
 */
const EXIT_HOOKS = Symbol.for('quorlock.atExit')

let isExitWatched = false

/** Arranges for all locks to be released when the process or the worker thread exits. */
export function watchExit(): void {
  if (isExitWatched) return
  isExitWatched = true

  getExitHooks().push(releaseAll)
}

function getExitHooks(): (() => void)[] {
  const existing = (process as { [EXIT_HOOKS]?: (() => void)[] })[EXIT_HOOKS]
  if (existing !== undefined) return existing

  const hooks: (() => void)[] = []
  Object.defineProperty(process, EXIT_HOOKS, { value: hooks })
  process.once('exit', () => {
    for (const hook of hooks) hook()
  })
  return hooks
}

function releaseAll(): void {
  const deadline = now() + TIMING.exitBudget

  for (const client of openCompletionQueue().completionQueue.clients()) {
    try {
      client.nativeClient.shutdown(Math.max(1, Math.round(deadline - now())))
    } catch (error) {
      warnInternal('locks could not be released at exit', error)
    }
  }
}
