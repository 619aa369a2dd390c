'use strict'

// Notices when a long test of an example gets stuck, and says where. Without it, a hang either goes unseen, because the
// examples' client just asks another process, or ends in the test runner's timeout, which explains nothing.

const CHECK_EVERY_MS = 1000
const OUTPUT_LINES = 20

const ageOf = ({ startedAt }) => performance.now() - startedAt
const secondsOf = (wait) => `${Math.round(ageOf(wait) / 1000)} s`

class Watchdog {
  #title
  #limits
  #failure = new AbortController()
  /** `{ what, startedAt }` for each step that is under way. */
  #steps = new Set()
  #requests = new Set()
  #processes = new Map()

  /**
   * @param {string} title tells the reports of concurrent tests apart
   * @param {{ unansweredMs: number, refusedMs: number, totalMs: number }} limits how long one process may leave a
   * request unanswered, how long a request may be refused again and again, and how long the whole test may take
   */
  constructor(title, limits) {
    this.#title = title
    this.#limits = limits

    // The timers outlive the test, so that there is also a report if its teardown hangs or its process does not exit.
    setInterval(() => this.#checkRequests(), CHECK_EVERY_MS).unref()
    setTimeout(() => this.#fail(`still running after ${limits.totalMs / 1000} s`), limits.totalMs).unref()
  }

  /** Aborts with the first failure. */
  get signal() {
    return this.#failure.signal
  }

  /** Records a failure, unless there has been one already. */
  abort(error) {
    this.#failure.abort(error)
  }

  /** Watches the requests of a `Client`. `processes` maps each `Application` to its name. */
  watch(client, processes) {
    this.#requests = client.unanswered
    this.#processes = processes
  }

  /** Settles like `promise`, and until then lists `what` in every report. */
  async track(what, promise) {
    const step = { what, startedAt: performance.now() }
    this.#steps.add(step)
    try {
      return await promise
    } finally {
      this.#steps.delete(step)
    }
  }

  /** Like `journal.insist(send)`, but rejects if the refusals last too long, or once the test has failed. */
  insist(what, journal, send) {
    const retries = { startedAt: performance.now() }
    const sendOrGiveUp = async () => {
      const answer = await send()
      this.signal.throwIfAborted()

      if (answer.retryAfter > 0 && ageOf(retries) > this.#limits.refusedMs) {
        const last = `${answer.status} ${JSON.stringify(answer.body)}`
        this.#fail(`${what} has been refused for ${secondsOf(retries)}. The last answer was ${last}`)
        throw this.signal.reason
      }
      return answer
    }
    return this.track(what, journal.insist(sendOrGiveUp))
  }

  /** How long this process has left its oldest request unanswered, or 0 if it has none. */
  longestSilenceMs(application) {
    const own = [...this.#requests].filter((request) => request.application === application)
    return Math.max(0, ...own.map(ageOf))
  }

  #checkRequests() {
    if (this.signal.aborted) return

    const overdue = [...this.#requests].find((request) => ageOf(request) > this.#limits.unansweredMs)
    if (overdue) this.#fail(this.#describeRequest(overdue))
  }

  #describeRequest(request) {
    const { application, method, path, body } = request
    const what = [method, path, body].join(' ').trim()
    return `${this.#processes.get(application)} has not answered ${what} for ${secondsOf(request)}`
  }

  /** Prints the report at once, because the runner only shows a test's error after its teardown. */
  #fail(problem) {
    const lines = [`${this.#title}: ${problem}`]
    if (this.signal.aborted) lines.push(`The first failure was: ${this.signal.reason}`)

    lines.push('Waiting for:')
    for (const step of this.#steps) lines.push(`  ${step.what}, for ${secondsOf(step)}`)
    if (this.#steps.size === 0) lines.push(`  no step. Node.js is kept alive by: ${process.getActiveResourcesInfo()}`)

    lines.push(`Open requests: ${this.#requests.size}`)
    for (const request of this.#requests) lines.push(`  ${this.#describeRequest(request)}`)

    for (const [{ output }, name] of this.#processes) {
      const lastLines = (output.trimEnd() || '(none)').split('\n').slice(-OUTPUT_LINES)
      lines.push(`The last output of ${name}:`, ...lastLines.map((line) => `  ${line}`))
    }

    console.error(lines.join('\n'))
    this.abort(new Error(problem))
  }
}

module.exports = { Watchdog }
