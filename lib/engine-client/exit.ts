// If the process or a worker thread exits without `close()`, this hook sends the releases that are still queued, and
// takes its waiters out of their queues. A lock that has not been released is left to expire, because its holder's last
// write may still be on its way.

import { TIMING } from '../options/timing'
import { now } from '../runtime/clock'
import { warnInternal } from '../runtime/warnings'
import { openCompletionQueue } from './completion-queue'

/**
 * The property of `process` that lists the exit hooks of all copies of this package. They share one `exit` listener,
 * because Node.js would otherwise warn about a listener leak after ten reloads.
 */
const EXIT_HOOKS = Symbol.for('quorlock.atExit')

let isExitWatched = false

/** Arranges for all clients to be shut down when the process or the worker thread exits. */
export function watchExit(): void {
  if (isExitWatched) return
  isExitWatched = true

  getExitHooks().push(shutDownClients)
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

function shutDownClients(): void {
  const deadline = now() + TIMING.exitBudget

  for (const client of openCompletionQueue().completionQueue.clients()) {
    try {
      client.shutDown(Math.max(1, Math.round(deadline - now())))
    } catch (error) {
      warnInternal('a native client could not be shut down at exit', error)
    }
  }
}
