'use strict'

// Visits an example's web page as a browser would: it follows the page's events, and presses its buttons over HTTP.

const { AssertionError } = require('node:assert')
const { waitFor } = require('../../../testbed/wait')
const { launchPage } = require('./built')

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
 * A page that is open. Once it has shown an error that no test expects, or has lost its program, every pending and later
 * call rejects, because the test would otherwise wait until its deadline and then report only a symptom.
 */
class Page {
  /** The latest state that the page has received. */
  seen
  /** The text of the error that the page shows, if any. */
  failure

  #url
  #deadlineMs
  #expectedFailures = []
  #recorders = []
  #leave = new AbortController()
  /** Resolves when the page is closed, and rejects with its first unexpected error. */
  #following

  constructor({ url, child }, deadlineMs) {
    this.#url = url
    this.#deadlineMs = deadlineMs
    this.#following = this.#follow(child)
    this.#following.catch(() => {}) // the next call reports it
  }

  async #follow(child) {
    try {
      for await (const { name, data } of readEvents(this.#url, this.#leave.signal)) {
        if (name === 'state') this.#show(data)
        else if (this.#expectedFailures.some((pattern) => pattern.test(data))) this.failure = data
        else throw new Error(data)
      }
    } catch (error) {
      if (error === this.#leave.signal.reason) return

      this.#leave.abort()
      throw new Error(`the page has failed: ${error.message}\n\nIts program has printed:\n${child.stderr}`)
    }
  }

  #show(state) {
    this.seen = state
    for (const record of this.#recorders) record(state)
  }

  /** Returns an array, to which the page adds what `describe` returns for each state that it receives from now on. */
  record(describe) {
    const descriptions = []
    this.#recorders.push((state) => descriptions.push(describe(state)))
    return descriptions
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

  /** Waits until `condition` is true. A failed assertion in it means "not yet", whereas any other error ends the wait. */
  async waitUntil(condition, what) {
    let unexpected
    const isOver = async () => {
      try {
        return this.#leave.signal.aborted || (this.seen !== undefined && (await condition()))
      } catch (error) {
        if (error instanceof AssertionError) throw error
        unexpected = error
        return true
      }
    }

    await this.#runUnlessFailed(() => waitFor(isOver, { deadline: this.#deadlineMs, every: 50, what }))
    if (unexpected) throw unexpected
  }

  close() {
    this.#leave.abort()
    return this.#following
  }

  #runUnlessFailed(work) {
    return Promise.race([this.#following, work()])
  }
}

/** Like `launchPage`, but also opens the `page`. `close()` ends both. The deadline only ends a wait that has failed. */
async function visitPage(name, { deadlineMs = 120_000 } = {}) {
  const launcher = await launchPage(name)
  const page = new Page(launcher, deadlineMs)
  return { ...launcher, page, close: () => page.close().finally(launcher.interrupt) }
}

module.exports = { visitPage }
