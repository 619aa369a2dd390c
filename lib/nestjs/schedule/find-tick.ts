// Works out which tick of a job is the current one, from its schedule and the clock alone, so that all processes agree.

import type { SchedulerRegistry } from '@nestjs/schedule'

type CronJob = ReturnType<SchedulerRegistry['getCronJob']>

/** A `DateTime` of Luxon, in the time zone of the job. */
type Time = ReturnType<CronJob['nextDate']>

/** Returns the first time of a schedule that is later than `time`. */
type NextAfter = (time: Time) => Time

/** Both times are in milliseconds since the Unix epoch. */
export interface Tick {
  dueAt: number
  /** Infinity for a job that runs only once. */
  nextDueAt: number
}

/** A schedule counts in whole seconds. */
const SECOND_MS = 1000

/** A timer that fires up to this much too early still belongs to the coming tick. */
const MAX_EARLY_MS = 100

/** Returns the latest tick that is due, or undefined if the scheduler has fired for a time that is not one. */
export function findTick(job: CronJob): Tick | undefined {
  const { cronTime } = job
  if (cronTime.realDate) return { dueAt: Number(cronTime.source), nextDueAt: Infinity }

  const nextAfter: NextAfter = (time) => cronTime.getNextDateFrom(time)

  // Only a date from the job itself is sure to have its time zone or offset.
  const upcoming = job.nextDate()
  const now = upcoming.plus(Date.now() + MAX_EARLY_MS - upcoming.toMillis())

  const due = findLatest(now, nextAfter)
  return isEcho(due, nextAfter) ? undefined : { dueAt: due.toMillis(), nextDueAt: nextAfter(due).toMillis() }
}

/** A schedule can only be read forwards, so this is an exponential search back from `now`, and then a binary one. */
function findLatest(now: Time, nextAfter: NextAfter): Time {
  let spanMs = SECOND_MS
  while (nextAfter(now.minus(spanMs)) > now) spanMs *= 2

  let latest = nextAfter(now.minus(spanMs))
  for (let stepMs = spanMs / 2; stepMs >= SECOND_MS; stepMs /= 2) {
    const later = nextAfter(latest.plus(stepMs - SECOND_MS))
    if (later <= now) latest = later
  }
  return latest
}

/**
 * When daylight saving time ends, an hour is repeated, and the scheduler may fire in it for a daily job that is not
 * due. Version 4 of `cron` fires a job for 03:00 at the second 02:00 as well, and a process that starts in that hour
 * fires a job for 02:30 again. So a time in that hour counts only if the schedule had it in the first, and went on from
 * there.
 */
function isEcho(time: Time, nextAfter: NextAfter): boolean {
  const earlierOffset = time.minus({ hours: 2 }).offset
  const first = time.minus({ minutes: earlierOffset - time.offset })
  const isRepeated = first < time && first.offset === earlierOffset
  if (!isRepeated) return false

  return nextAfter(first.minus(SECOND_MS)) > first || nextAfter(first) > time
}
