// If the process or a worker thread exits without `close()`, this hook releases its locks, provided that the nodes
// reply quickly.

import { TIMING } from '../options/options'
import { now } from '../runtime/clock'
import { warnInternal } from '../runtime/warnings'
import { openCompletionQueue } from './completion-queue'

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
      warnInternal('locks could not be released at exit', error)
    }
  }
}
