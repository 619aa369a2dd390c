// Limits how long calls wait for other holders while a NestJS application shuts down.
//
// Nest waits for its running requests without a time limit, so one that waits for a busy key could hold up the shutdown
// until the process is killed. Refusing all calls from some moment on would be simpler, but it would also fail the
// orders whose key is free, and whose customers may have been charged already.

import { systemClock } from '../runtime/clock'

/** How often a call whose time is up is checked again, while no holder is known to be in its way. */
const RECHECK_INTERVAL_MS = 50

export interface WaitingCall {
  hasEnded(): boolean
  /** False while the call waits for the nodes, and once its lock is on the way to JavaScript. */
  isBlocked(): boolean
  reject(): void
}

/**
 * Rejects a call as soon as `limitMs` has passed and another holder is in its way. This is real time, because nobody
 * advances the clock of a TestRedlock during a shutdown.
 */
export function limitWait(call: WaitingCall, limitMs: number): void {
  const check = () => {
    if (call.hasEnded()) return

    if (call.isBlocked()) call.reject()
    else limitWait(call, RECHECK_INTERVAL_MS)
  }
  systemClock.after(limitMs, check, { unref: true })
}
