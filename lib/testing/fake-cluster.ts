// The nodes and the clock that instances of TestRedlock share. Time passes only when a test calls advance(). Native
// code has the nodes and the clock. This file runs the test's calls one after the other, and waits until all effects
// have settled.

import { setImmediate } from '../clock'
import { revokeAll } from '../engine/close'
import { openCompletionQueue } from '../engine/completion-queue'
import { resetError } from '../errors/messages'

/** After this many microtasks without an answer, all code waits. Between an answer and the next call are seldom ten. */
const HOPS = 100

/** Code that takes free locks in an endless loop never settles. */
const ROUNDS_MAX = 2000

const loopTurn = () => new Promise((resolve) => setImmediate(resolve))

let labs = 0

export class FakeCluster {
  #native
  #mailbox
  #count
  #timers = []
  #beside = new Map()
  #last = Promise.resolve() // settles with the previous call

  /** @param {FakeCluster} [clock] whose timers it has */
  constructor(count, clock = undefined) {
    const { native, completionQueue } = openCompletionQueue()
    this.#native = new native.Lab(count)
    this.#mailbox = completionQueue
    this.#count = count
    if (clock !== undefined) this.after = (ms, fn) => clock.after(ms, fn)
    labs += 1
    const names = Array.from({ length: count }, (_, i) => `node-${i}`)
    /** Has the form that parseNodes() returns. */
    this.nodes = {
      nodeConfigs: names.map((memory) => ({ memory })),
      names,
      credentialProviders: names.map(() => ({})),
      addresses: names.map((name) => `lab-${labs}/${name}`),
    }
  }

  get count() {
    return this.#count
  }

  startEngine(config, completionQueue) {
    return this.#native.client(config, completionQueue.number)
  }

  /** The lab for the locks of a 'local' fallback. It has the same time, and one node that never fails. */
  beside(name) {
    if (!this.#beside.has(name)) this.#beside.set(name, new FakeCluster(1, this))
    return this.#beside.get(name)
  }

  // -- the clock of its instances, with the methods of PROCESS in lib/clock.js

  now() {
    return this.#native.now()
  }

  after(ms, fn) {
    const timer = { at: this.now() + ms, fn }
    this.#timers.push(timer)
    if (ms <= 0) Promise.resolve().then(() => this.#runTimers(this.now()))
    return () => {
      this.#timers = this.#timers.filter((other) => other !== timer)
    }
  }

  // -- the calls of a test

  settled() {
    return this.#inOrder(() => {})
  }

  advance(ms) {
    return this.#inOrder(() => this.#advance(ms))
  }

  /** Delivers all answers at once. */
  deliver() {
    this.#mailbox.collectNow()
  }

  forget(key, prefix) {
    return this.#inOrder(() => {
      const forgotten = this.#labs().filter((fakeCluster) => fakeCluster.#native.forget(prefix + key))
      if (forgotten.length === 0) throw this.#notHeld(key)
    })
  }

  fail(nodes) {
    return this.#inOrder(() => this.#native.fail(nodes))
  }

  restart(node) {
    return this.#inOrder(() => this.#native.restart(node))
  }

  reset() {
    return this.#inOrder(() => {
      this.#native.fail(0)
      for (const client of this.#clients()) {
        client.rejectCalls(resetError)
        revokeAll(client)
      }
    })
  }

  #notHeld(key) {
    const held = this.#clients().flatMap(({ nativeClient }) => nativeClient.locks().map((lock) => lock.key))
    const shown = [...new Set(held)].map((one) => JSON.stringify(one)).join(', ')
    const known = held.length === 0 ? 'nothing is held' : `held are ${shown}`
    return new Error(`loseLock: nobody holds ${JSON.stringify(key)}; ${known}`)
  }

  /** This lab, and those of 'local' fallbacks. */
  #labs() {
    return [this, ...this.#beside.values()]
  }

  #clients() {
    const labs = this.#labs()
    return this.#mailbox.clients().filter((client) => labs.includes(client.settings.fakeCluster))
  }

  /**
   * Runs `act` after all earlier calls and their effects have settled, and waits for its own effects. The event loop
   * turns before `act` and not after it. So a promise that `act` rejects is not reported as unhandled if the test
   * handles it next.
   */
  #inOrder(act) {
    const done = this.#last.then(async () => {
      await loopTurn()
      await this.#settle()
      await act()
      await this.#settle()
    })
    this.#last = done.catch(() => {})
    return done
  }

  async #settle() {
    for (let rounds = 0; rounds < ROUNDS_MAX; rounds += 1) {
      const { batches } = this.#mailbox
      for (let hop = 0; hop < HOPS; hop += 1) await undefined
      this.#mailbox.collectNow()
      if (this.#mailbox.batches === batches) return
    }
    throw new Error('the code under test goes on making calls, without end, and waits for no time to pass')
  }

  /** Goes from one due timer to the next, so that each effect happens at its own time. */
  async #advance(ms) {
    const end = this.now() + ms
    for (;;) {
      const next = this.#timers.reduce((first, { at }) => Math.min(first, at), end)
      const before = this.now()
      const isMoreDue = this.#native.step(next)
      await this.#advanceBeside(this.now() - before)
      if (!isMoreDue) this.#runTimers(next)
      await this.#settle()
      if (!isMoreDue && next === end && this.#timers.every(({ at }) => at > end)) return
    }
  }

  async #advanceBeside(ms) {
    for (const fakeCluster of this.#beside.values()) {
      const end = fakeCluster.now() + ms
      while (fakeCluster.#native.step(end)) await this.#settle()
    }
  }

  #runTimers(now) {
    const due = this.#timers.filter(({ at }) => at <= now)
    this.#timers = this.#timers.filter(({ at }) => at > now)
    for (const { fn } of due) fn()
  }
}
