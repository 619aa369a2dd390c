// What this process knows of its own ticks of a job, without asking the nodes.

import type { Lock } from '../../types'

interface OwnTick {
  readonly dueAt: number
  /** False while the tick is still asking for the job's lock. */
  hasStarted: boolean
  /** Undefined before the start, and if a test's mock passes no lock. */
  lock?: Lock | undefined
}

/**
 * The ticks of one job on one object that are under way. A tick can fire more than once, since each import of
 * `ScheduleModule.forRoot()` has a scheduler of its own, so ticks are told apart by the time at which they were due.
 */
export class OwnTicks {
  readonly #ticks = new Set<OwnTick>()
  #lastReportedDueAt: number | undefined

  get isBusy(): boolean {
    return this.#ticks.size > 0
  }

  /** @param run must call `onStart` when the job's method begins */
  async track(dueAt: number, run: (onStart: (lock: Lock | undefined) => void) => unknown): Promise<void> {
    const tick: OwnTick = { dueAt, hasStarted: false }
    this.#ticks.add(tick)
    try {
      await run((lock) => Object.assign(tick, { hasStarted: true, lock }))
    } finally {
      this.#ticks.delete(tick)
    }
  }

  /** The ticks under way that were due before this time, oldest first. */
  listEarlier(dueAt: number): OwnTick[] {
    return [...this.#ticks].filter((tick) => tick.dueAt < dueAt)
  }

  /** Returns true only once for each tick, so that its skip is reported once. */
  isFirstReport(dueAt: number): boolean {
    const isFirst = dueAt !== this.#lastReportedDueAt
    this.#lastReportedDueAt = dueAt
    return isFirst
  }
}
