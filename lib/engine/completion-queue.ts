// Receives the answers of native code. Each environment (main thread or worker) has one mailbox. Native code calls
// `wake` once for a batch, and the mailbox gives each record to its client. User code runs after the
// batch, so that no listener changes a client between two records.
//
// The mailbox also keeps the event loop alive while records are pending, and clients reachable while they have work.

import { setImmediate } from '../clock'
import { loadNative } from '../load-native'
import { warnInternal } from '../warnings'
import { Completion } from './completion'

const RECORDS = 1024

/**
 * The number of microtasks before a client counts as idle. The next call usually follows within three microtasks after
 * an answer, and letting the event loop end and holding it again would cost more.
 */
const IDLE_HOPS = 3

/**
 * Nodes in memory answer within flush(), and so do hand-overs. The same microtask collects these answers. After this many
 * times the event loop has to turn. Otherwise a loop of `await acquire`, `await release` would block timers and sockets.
 */
const INLINE_LIMIT = 16

/**
 * The addon carries the mailbox. Test runners load this file several times in one environment, but the addon only once.
 * If `require.cache` is emptied, the addon is loaded again and has another mailbox.
 */
const SHARED = Symbol.for('quorlock.completionQueue')

const SETTLED = Promise.resolve()

/** Refers to one client. `owner` is set while the client has work, so that only an idle one is garbage-collected. */
class Route {
  constructor(id, client, keepsAlive) {
    this.id = id
    this.keepsAlive = keepsAlive // the event loop, while records are pending
    this.weak = new WeakRef(client)
    this.owner = client
    this.busy = false
    this.pending = 0 // records that will follow
  }
}

class Mailbox {
  batches = 0 // those with records
  #native
  #buffer = new Int32Array(RECORDS * Completion.WORDS)
  #routes = new Map()
  #collected = new FinalizationRegistry((id) => this.#routes.delete(id))
  #busy = new Set()
  #held = false
  #inline = 0
  #idleHops = 0
  #isCollectPlanned = false
  #collectLater = () => {
    this.#isCollectPlanned = false
    this.#wake()
  }
  #idleCheck = () => this.#checkIdle()
  #afterBatch = []

  constructor(native) {
    this.#native = native
    this.number = native.open(() => this.#wake(), this)
  }

  /** Jest asks whether this keeps the event loop alive, when it looks for open handles. */
  hasRef() {
    return this.#held
  }

  addRoute(id, client, keepsAlive) {
    const route = new Route(id, client, keepsAlive)
    this.#routes.set(id, route)
    this.#collected.register(client, id)
    this.#watch(route)
    this.#planIdleCheck()
    return route
  }

  removeRoute(route) {
    this.#routes.delete(route.id)
    route.owner = null
    route.pending = 0
    this.#planIdleCheck()
  }

  /** A client calls this when it begins to wait for a record. */
  awaited(route, client) {
    route.owner = client
    if (!route.busy) this.#watch(route)
    if (!this.#held && route.keepsAlive) {
      this.#held = true
      this.#native.hold(this.number)
    }
  }

  /** Runs `task`, which may call user code, after the present batch. */
  afterBatch(task) {
    this.#afterBatch.push(task)
  }

  /** All clients that still exist. */
  clients() {
    return [...this.#routes.values()].map(({ owner, weak }) => owner ?? weak.deref()).filter(Boolean)
  }

  /** Takes answers for which native code does not call `wake`. */
  collect() {
    if (this.#inline === INLINE_LIMIT) {
      if (!this.#isCollectPlanned) setImmediate(this.#collectLater)
      this.#isCollectPlanned = true
      return
    }
    this.#inline += 1
    this.#settleAll()
  }

  /** Takes all answers at once. Returns whether there were any. */
  collectNow() {
    const { batches } = this
    this.#wake()
    return this.batches > batches
  }

  #wake() {
    this.#inline = 0
    this.#settleAll()
  }

  #settleAll() {
    try {
      let count
      do {
        count = this.#native.takeRecords(this.number, this.#buffer)
        if (count > 0) this.batches += 1
        const end = count * Completion.WORDS
        for (let at = 0; at < end; at += Completion.WORDS) this.#dispatch(at)
      } while (count === RECORDS)
    } catch (error) {
      warnInternal('answers could not be read', error)
    }
    this.#runAfterBatch()
    this.#planIdleCheck()
  }

  #dispatch(at) {
    const route = this.#routes.get(this.#buffer[at + Completion.CLIENT])
    if (route === undefined) return // closed meanwhile, or collected
    const client = route.owner ?? route.weak.deref()
    if (client === undefined) return
    try {
      client.dispatch(this.#buffer, at)
    } catch (error) {
      warnInternal('an answer could not be settled', error)
    }
  }

  #runAfterBatch() {
    if (this.#afterBatch.length === 0) return
    for (const task of this.#afterBatch.splice(0)) {
      try {
        task()
      } catch (error) {
        warnInternal('a notification failed', error)
      }
    }
  }

  #watch(route) {
    route.busy = true
    this.#busy.add(route)
  }

  #planIdleCheck() {
    if (this.#idleHops > 0) return
    for (const route of this.#busy) {
      if (route.pending === 0) {
        this.#idleHops = IDLE_HOPS
        SETTLED.then(this.#idleCheck)
        return
      }
    }
  }

  #checkIdle() {
    this.#idleHops -= 1
    if (this.#idleHops > 0) {
      SETTLED.then(this.#idleCheck)
      return
    }
    let isAwaited = false
    for (const route of this.#busy) {
      if (route.pending > 0) {
        isAwaited ||= route.keepsAlive
        continue
      }
      this.#busy.delete(route)
      route.busy = false
      if (route.owner !== null && isIdle(route.owner)) route.owner = null
    }
    if (this.#held && !isAwaited) {
      this.#held = false
      this.#native.unhold(this.number)
    }
  }
}

/** The addon and the mailbox of this environment, which the first call opens. */
export function openCompletionQueue() {
  const native = loadNative()
  if (native[SHARED] === undefined) Object.defineProperty(native, SHARED, { value: new Mailbox(native) })
  return { native, completionQueue: native[SHARED] }
}

/** Whether the client may be garbage-collected: it holds no locks. */
const isIdle = (client) => client.usesFakeCluster || client.heldCount === 0
