// The in-memory nodes and the manual clock behind `TestRedlock`. The nodes and the clock themselves live in the native
// addon. This file adds the timers of the JavaScript side, and makes each step of a test wait for its effects.

import type { ClientConfig, NativeClient, NativeTestHarness } from '../../src/binding/binding'
import { Client } from '../engine-client/client'
import { type CompletionQueue, openCompletionQueue } from '../engine-client/completion-queue'
import type { ParsedNodes } from '../options/nodes'
import type { TestCluster } from '../options/settings'
import { endOfTurn } from '../runtime/clock'

/**
 * After this many microtasks without a completion, we assume that all code is waiting. Code seldom needs as many as ten
 * to get from one completion to its next call.
 */
const IDLE_MICROTASKS = 100

/** Code that acquires free locks in an endless loop never settles, so we give up after this many rounds. */
const MAX_SETTLE_ROUNDS = 2000

interface Timer {
  readonly dueAt: number
  readonly fn: () => void
}

/** Numbers the clusters, so that their nodes have different addresses. */
let clusterCount = 0

/**
 * A set of in-memory nodes, shared by one or more instances of `TestRedlock`. It is also the clock of these instances,
 * and its time passes only when a test calls `advance()`.
 *
 * The steps of a test, such as `advance()` and `failNodes()`, run strictly one after the other. Each resolves only once
 * the system has settled, meaning that all completions have been delivered and the code under test has stopped making
 * new calls. That lets a test make its assertions right after the `await`, without polling.
 */
export class FakeCluster implements TestCluster {
  /** Takes the place of the result of `parseNodes()`. */
  readonly nodes: ParsedNodes

  readonly #native: NativeTestHarness
  readonly #completionQueue: CompletionQueue
  readonly #nodeCount: number
  readonly #parent: FakeCluster | undefined
  /** The clusters of `'local'` fallbacks, by the scope of their primary. */
  readonly #fallbackClusters = new Map<string, FakeCluster>()
  readonly #retainedClients: object[] = []
  #timers: Timer[] = []
  /** Resolves when the latest step has ended, even if it failed. */
  #lastStep: Promise<void> = Promise.resolve()

  /** @param parent for the cluster of a `'local'` fallback, that of its primary, which runs the timers of both */
  constructor(nodeCount: number, parent?: FakeCluster) {
    const { native, completionQueue } = openCompletionQueue()
    this.#native = new native.NativeTestHarness(nodeCount)
    this.#completionQueue = completionQueue
    this.#nodeCount = nodeCount
    this.#parent = parent

    clusterCount += 1
    const names = Array.from({ length: nodeCount }, (_, index) => `node-${index}`)
    this.nodes = {
      nodeConfigs: names.map((name) => ({ memory: name })),
      names,
      credentialProviders: names.map(() => ({})),
      addresses: names.map((name) => `fake-cluster-${clusterCount}/${name}`),
    }
  }

  get nodeCount(): number {
    return this.#nodeCount
  }

  /** Starts a native client on the nodes and the clock of this cluster. */
  startEngine(config: ClientConfig, queueNumber: number): NativeClient {
    return this.#native.client(config, queueNumber)
  }

  /** A client that is garbage-collected leaves its locks on the nodes, where `reset()` could no longer end them. */
  retain(client: object): void {
    this.#retainedClients.push(client)
  }

  /** The cluster for a `'local'` fallback. Its time advances with this one's, and its single node never fails. */
  getFallbackCluster(scope: string): FakeCluster {
    return this.#fallbackClusters.getOrInsertComputed(scope, () => new FakeCluster(1, this))
  }

  now(): number {
    return this.#native.now()
  }

  after(ms: number, fn: () => void): () => void {
    if (this.#parent !== undefined) return this.#parent.after(ms, fn)

    const timer = { dueAt: this.now() + ms, fn }
    this.#timers.push(timer)

    // A timer that is already due must not have to wait for `advance()`.
    if (ms <= 0) Promise.resolve().then(() => this.#runDueTimers(this.now()))

    return () => {
      this.#timers = this.#timers.filter((other) => other !== timer)
    }
  }

  /** A step of a test settles in microtasks, so the calls that it causes must not wait for the event loop. */
  defer(fn: () => void): void {
    Promise.resolve().then(fn)
  }

  /** Delivers all pending completions right now, without waiting for earlier steps. */
  deliverCompletions(): void {
    this.#completionQueue.collectNow()
  }

  // The steps of a test. `TestRedlock` validates their arguments, and documents them.

  settled(): Promise<void> {
    return this.#enqueueStep(() => {})
  }

  advance(ms: number): Promise<void> {
    return this.#enqueueStep(() => this.#advance(ms))
  }

  loseLock(key: string, keyPrefix: string): Promise<void> {
    return this.#enqueueStep(() => {
      const redisKey = keyPrefix + key
      const wasInTransit = this.#native.keysInTransit().includes(redisKey)
      const affected = this.#getClusters().filter((cluster) => cluster.#native.forget(redisKey))
      if (affected.length === 0 && !wasInTransit) throw this.#createNotHeldError(key)
    })
  }

  failNodes(count: number): Promise<void> {
    return this.#enqueueStep(() => this.#native.fail(count))
  }

  restartNode(index: number): Promise<void> {
    return this.#enqueueStep(() => this.#native.restart(index))
  }

  reset(): Promise<void> {
    return this.#enqueueStep(() => {
      this.#native.fail(0)

      const clients = this.#getClients()
      for (const client of clients) client.reset()
      for (const client of clients) client.emitter.reportReset()

      for (const key of this.#native.keysInTransit()) this.#native.forget(key)
    })
  }

  /**
   * Runs `step` once all earlier steps and their effects have settled, and then waits for its own effects.
   *
   * The event loop turns before the step but not after it. So if the step rejects a promise of the code under test, the
   * test can still attach a handler before Node.js reports an unhandled rejection.
   */
  #enqueueStep(step: () => void | Promise<void>): Promise<void> {
    const done = this.#lastStep.then(async () => {
      await endOfTurn()
      await this.#settle()
      await step()
      await this.#settle()
    })

    this.#lastStep = done.catch(() => {})
    return done
  }

  /** Alternates between running microtasks and delivering completions, until a round brings no new completion. */
  async #settle(): Promise<void> {
    for (let round = 0; round < MAX_SETTLE_ROUNDS; round += 1) {
      const batchesBefore = this.#completionQueue.batches
      for (let microtask = 0; microtask < IDLE_MICROTASKS; microtask += 1) await undefined

      this.#completionQueue.collectNow()
      if (this.#completionQueue.batches === batchesBefore) return
    }

    throw new Error('the code under test makes lock calls in an endless loop without waiting, so time cannot advance')
  }

  /** Moves from one timer to the next, native or JavaScript, so that each effect happens at its own time. */
  async #advance(ms: number): Promise<void> {
    const end = this.now() + ms

    for (;;) {
      const target = this.#timers.reduce((earliest, { dueAt }) => Math.min(earliest, dueAt), end)
      const before = this.now()

      // The native clock stops short of the target if one of the engine's own timers is due first.
      const stoppedAtNativeTimer = this.#native.step(target)
      await this.#advanceFallbackClusters(this.now() - before)
      if (!stoppedAtNativeTimer) this.#runDueTimers(target)
      await this.#settle()

      if (!stoppedAtNativeTimer && target === end && this.#timers.every(({ dueAt }) => dueAt > end)) return
    }
  }

  async #advanceFallbackClusters(ms: number): Promise<void> {
    for (const cluster of this.#fallbackClusters.values()) {
      const end = cluster.now() + ms
      while (cluster.#native.step(end)) await this.#settle()
    }
  }

  #runDueTimers(now: number): void {
    const due = this.#timers.filter(({ dueAt }) => dueAt <= now)
    this.#timers = this.#timers.filter(({ dueAt }) => dueAt > now)

    for (const { fn } of due) fn()
  }

  /** This cluster, and those of its `'local'` fallbacks. */
  #getClusters(): FakeCluster[] {
    return [this, ...this.#fallbackClusters.values()]
  }

  #getClients(): Client[] {
    const clusters = this.#getClusters()
    const usesOurNodes = ({ settings }: Client) => clusters.some((cluster) => cluster === settings.fakeCluster)
    return this.#completionQueue
      .clients()
      .filter((client) => client instanceof Client)
      .filter(usesOurNodes)
  }

  #createNotHeldError(key: string): Error {
    const heldKeys = this.#getClients().flatMap((client) => client.heldLocks().map((lock) => lock.key))
    const list = [...new Set(heldKeys)].map((heldKey) => JSON.stringify(heldKey)).join(', ')
    const hint = heldKeys.length === 0 ? 'nothing is held' : `held are ${list}`
    return new Error(`loseLock: nobody holds ${JSON.stringify(key)}; ${hint}`)
  }
}
