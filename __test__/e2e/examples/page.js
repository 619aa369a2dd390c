'use strict'

// Visits an example's web page as a browser would: it follows the page's events, and presses its buttons over HTTP.

const { waitFor } = require('../../../testbed/wait')
const { launchPage } = require('./built')

/** A whole sale takes much longer than the steps of other tests. The deadline only ends a test that has failed. */
const DEADLINE_MS = 300_000

/** Yields each server-sent event of a page as `{ name, data }`. It throws when the stream ends. */
async function* readEvents(url, signal) {
  const { body } = await fetch(`${url}/events`, { signal })
  let unread = ''
  for await (const chunk of body.pipeThrough(new TextDecoderStream())) {
    const events = `${unread}${chunk}`.split('\n\n')
    unread = events.pop()
    for (const event of events) {
      const [, name = 'state', data] = event.match(/^(?:event: (.*)\n)?data: (.*)$/)
      yield { name, data: JSON.parse(data) }
    }
  }
  throw new Error('the stream of events has ended')
}

/**
 * A page that is open. Once it has shown an error that no test expects, or its program has ended, every pending and later
 * call rejects with that error, because the test would otherwise wait until its deadline and then report only a symptom.
 */
class Page {
  /** The latest state that the page has received. */
  seen
  /** The text of the error that the page shows, if any. */
  failure

  #url
  #expectedFailures = []
  #leave = new AbortController()
  /** Resolves when the page is closed, and rejects with its first unexpected error. */
  #following

  constructor({ url, child }) {
    this.#url = url
    this.#following = this.#follow(child)
    this.#following.catch(() => {}) // the next call reports it
  }

  async #follow(child) {
    try {
      for await (const { name, data } of readEvents(this.#url, this.#leave.signal)) {
        if (name === 'state') this.seen = data
        else if (this.#expectedFailures.some((pattern) => pattern.test(data))) this.failure = data
        else throw new Error(data)
      }
    } catch (error) {
      if (error === this.#leave.signal.reason) return

      this.#leave.abort()
      throw new Error(`the page has failed: ${error.message}\n\nIts program has printed:\n${child.stderr}`)
    }
  }

  /** Allows an error that the test is about to provoke. It stays allowed, because a page keeps showing its last error. */
  expectFailure(pattern) {
    this.#expectedFailures.push(pattern)
  }

  /** Resolves when the button's action has ended, and rejects if it has failed. */
  press(button, body = {}) {
    return this.#runUnlessFailed(async () => {
      const headers = { 'content-type': 'application/json' }
      const response = await fetch(`${this.#url}/do/${button}`, { method: 'POST', headers, body: JSON.stringify(body) })
      if (!response.ok) throw new Error(`"${button}" failed with ${response.status}: ${await response.text()}`)
    })
  }

  /** Resolves with the next state that the program sends, whereas `seen` may be from before the test's last step. */
  readNextState() {
    return this.#runUnlessFailed(async () => {
      for await (const { name, data } of readEvents(this.#url)) {
        if (name === 'state') return data
      }
    })
  }

  /** Like `waitFor`, it takes a condition that throws for "not yet". */
  waitUntil(condition, what) {
    const isOver = () => this.#leave.signal.aborted || condition()
    return this.#runUnlessFailed(() => waitFor(isOver, { deadline: DEADLINE_MS, every: 50, what }))
  }

  close() {
    this.#leave.abort()
    return this.#following
  }

  #runUnlessFailed(work) {
    return Promise.race([this.#following, work()])
  }
}

/** Like `launchPage`, but also opens the `page`. `close()` ends both. */
async function visitPage(name) {
  const launcher = await launchPage(name)
  const page = new Page(launcher)
  return { ...launcher, page, close: () => page.close().finally(launcher.interrupt) }
}

module.exports = { visitPage }
