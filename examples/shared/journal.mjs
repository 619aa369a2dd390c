// Records what happened in a run, and when. Times are in ms since its start.

import { setTimeout as sleep } from 'node:timers/promises'

/** The columns of {@link Journal.responseTimes}. */
export const TIMES = ['p50 ms', 'p99 ms', 'max ms']
const ASK_AGAIN_MOST_S = 8
/** A service that has not recovered by then must fail the run instead of hanging it. */
const GIVE_UP_AFTER_MS = 10 * 60_000
const STATUSES = new Set([200, 201, 409, 503])

export class Journal {
  #openedAt = performance.now()
  /** `{ at, ms, status, code }`, one for each request. */
  answers = []
  /** `{ name, from, to }`; `to` is missing while the fault lasts. */
  faults = []

  now() {
    return performance.now() - this.#openedAt
  }

  /** Sends a request once. */
  async ask(send) {
    const sentAt = this.now()
    const answer = await send()
    const at = this.now()
    this.answers.push({ at, ms: at - sentAt, status: answer.status, code: answer.body.code })
    return answer
  }

  /** Retries a request while the response has `Retry-After`, for ten minutes at most. Resolves with the last response. */
  async insist(send) {
    const deadline = this.now() + GIVE_UP_AFTER_MS
    for (let attempt = 0; ; attempt++) {
      const answer = await this.ask(send)
      const { retryAfter } = answer
      if (!(retryAfter > 0) || this.now() > deadline) return answer
      // Exponential backoff with jitter, so that clients who were rejected together do not retry together.
      const seconds = Math.min(ASK_AGAIN_MOST_S, retryAfter * 1.3 ** attempt)
      await sleep(seconds * 1000 * (0.5 + Math.random()))
    }
  }

  /** Records how long `happen` takes, and resolves with that entry of {@link Journal.faults}. */
  async during(name, happen) {
    const fault = { name, from: this.now() }
    this.faults.push(fault)
    await happen()
    fault.to = this.now()
    return fault
  }

  /**
   * The median, 99th percentile and maximum of the response times in this period, or empty strings if there were none.
   */
  responseTimes({ from, to }) {
    const times = this.answers.flatMap(({ at, ms }) => (at >= from && at <= to ? ms : []))
    return [0.5, 0.99, 1].map((part) => (times.length > 0 ? Math.round(percentile(times, part)) : ''))
  }
}

/** The value that `part` of the values do not exceed: 0.5 is the median. */
export function percentile(values, part) {
  const sorted = values.toSorted((a, b) => a - b)
  return sorted[Math.min(sorted.length - 1, Math.floor(sorted.length * part))] ?? 0
}

/** Checks that every request either succeeded or was rejected with a 409 or 503. */
export function checkAnswers({ answers }) {
  const strange = answers.find(({ status }) => !STATUSES.has(status))
  return { name: 'refusals are 409 or 503', ok: !strange, found: strange?.status ?? 'all' }
}
