// Receives the completions of the native engine and routes each one to its client. It also decides when the event loop
// may exit, and when a client may be garbage-collected.

import type * as binding from '../../src/binding/binding'
import { Field } from '../../src/binding/binding'
import { endOfTurn } from '../runtime/clock'
import { loadNative } from '../runtime/load-native'
import { warnInternal } from '../runtime/warnings'

/** How many completions fit into the buffer. A larger batch is read in several parts. */
const BUFFER_CAPACITY = 1024

/**
 * How many microtasks pass before a client without pending completions counts as idle. The next call usually follows a
 * completion within four microtasks, and waiting for it is cheaper than unreferencing the event loop and referencing
 * it again.
 */
const IDLE_MICROTASKS = 4

/**
 * After this many batches, we let the event loop turn. Otherwise a loop of `await acquire()` and `await release()`
 * could starve timers and sockets: a TestRedlock replies in a microtask, and if Redis replies while a batch is being
 * handled, Node.js wakes us again at once, up to a thousand times.
 */
const MAX_INLINE_COLLECTS = 16

/**
 * The property of the addon that holds its queue. The queue is stored there because test runners load this file several
 * times in one thread, but the addon only once. If `require.cache` is cleared, the addon is loaded again and gets a
 * queue of its own.
 */
const QUEUE = Symbol.for('quorlock.completionQueue')

const RESOLVED = Promise.resolve()

/** What the queue needs from a client. */
export interface Recipient {
  /** Whether the engine still owes the client a completion. */
  readonly expectsCompletion: boolean
  /** Whether the client may be garbage-collected while it expects no completion. */
  readonly isCollectable: boolean
  /** Handles the completion that starts at `fields[offset]`. It must not run user code (see `afterBatch`). */
  dispatch(fields: Int32Array, offset: number): void
  /** Sends the queued calls, if there are any. */
  flush(): void
  /** For the exit of the process: ends all calls, and blocks until the nodes have replied to the last releases. */
  shutDown(timeoutMs: number): void
}

/** The queue's entry for one client. */
export class ClientEntry {
  declare readonly id: number
  /** Whether pending completions of this client keep the event loop alive. */
  declare readonly keepsAlive: boolean
  declare readonly weakClient: WeakRef<Recipient>
  /** A strong reference while the client has work, so that only an idle client can be garbage-collected. */
  declare client: Recipient | null
  /** Whether the entry is in the queue's set of busy entries. */
  declare isBusy: boolean

  constructor(id: number, client: Recipient, keepsAlive: boolean) {
    this.id = id
    this.keepsAlive = keepsAlive
    this.weakClient = new WeakRef(client)
    this.client = client
    this.isBusy = false
  }

  /** Whether the client expects a completion. One that does is always referenced strongly. */
  get isWaiting(): boolean {
    return this.client?.expectsCompletion === true
  }
}

/**
 * The JavaScript end of the addon's mailbox. The main thread and each worker have one, which all their clients share.
 *
 * The addon wakes the queue once for a whole batch of completions, which the queue copies into a reusable buffer and
 * dispatches in order. Anything that runs user code is deferred with {@link afterBatch}, so that no listener can change
 * a client between two completions of a batch.
 *
 * The queue also manages two lifetimes. It keeps the event loop alive while any completion is pending, and it keeps a
 * client reachable while that client waits for a completion or holds a lock. An instance that the user has dropped
 * therefore finishes its work, and is garbage-collected afterwards.
 */
export class CompletionQueue {
  /** The number by which the addon knows this queue. */
  declare readonly number: number
  /** Counts the batches that were not empty, so that callers can tell whether anything has arrived. */
  batches = 0

  readonly #native: typeof binding
  readonly #buffer = new Int32Array(BUFFER_CAPACITY * Field.End)
  readonly #afterBatchTasks: (() => void)[] = []

  readonly #entries = new Map<number, ClientEntry>()
  readonly #finalizer = new FinalizationRegistry<number>((id) => this.#entries.delete(id))
  /** The entries that have had work since the last idle check. */
  readonly #busyEntries = new Set<ClientEntry>()
  #holdsEventLoop = false

  #inlineCollects = 0
  readonly #runScheduledCollect = () => this.collectNow()

  #microtasksUntilIdle = 0
  readonly #runIdleCheck = () => this.#checkIdle()

  constructor(native: typeof binding) {
    this.#native = native
    this.number = native.openMailbox(() => this.collect(), this)
  }

  /** When Jest looks for open handles, it calls this to find out whether the queue keeps the event loop alive. */
  hasRef(): boolean {
    return this.#holdsEventLoop
  }

  // -- Clients

  addClient(id: number, client: Recipient, keepsAlive: boolean): ClientEntry {
    const entry = new ClientEntry(id, client, keepsAlive)
    this.#entries.set(id, entry)
    this.#finalizer.register(client, id)

    this.#markBusy(entry)
    this.#scheduleIdleCheck()
    return entry
  }

  removeClient(entry: ClientEntry): void {
    this.#entries.delete(entry.id)
    entry.client = null
    this.#scheduleIdleCheck()
  }

  /** Returns all clients that have been neither closed nor garbage-collected. */
  clients(): Recipient[] {
    return [...this.#entries.values()]
      .map(({ client, weakClient }) => client ?? weakClient.deref())
      .filter((client) => client !== undefined)
  }

  // -- Dispatching

  /** Collects the completions for which the addon has woken the queue, or which a flush has produced. */
  collect(): void {
    if (this.#inlineCollects === MAX_INLINE_COLLECTS) return

    // The pause begins with the last batch, and not with the next one, which may come much later and report a loss.
    this.#inlineCollects += 1
    if (this.#inlineCollects === MAX_INLINE_COLLECTS) endOfTurn().then(this.#runScheduledCollect)
    this.#processBatch()
  }

  /** Collects all completions synchronously, and returns whether there were any. */
  collectNow(): boolean {
    const batchesBefore = this.batches
    this.#inlineCollects = 0
    this.#processBatch()
    return this.batches > batchesBefore
  }

  /** Runs `task`, which may call user code, after the current batch has been dispatched. */
  afterBatch(task: () => void): void {
    this.#afterBatchTasks.push(task)
  }

  #processBatch(): void {
    try {
      let count: number
      do {
        count = this.#native.takeRecords(this.number, this.#buffer)
        if (count > 0) this.batches += 1

        const end = count * Field.End
        for (let offset = 0; offset < end; offset += Field.End) this.#dispatch(offset)
      } while (count === BUFFER_CAPACITY)
    } catch (error) {
      warnInternal('answers could not be read', error)
    }

    this.#runAfterBatchTasks()
    this.#scheduleIdleCheck()
  }

  #dispatch(offset: number): void {
    // The client may have been closed or garbage-collected in the meantime.
    const entry = this.#entries.get(this.#buffer[offset + Field.Client] as number)
    if (entry === undefined) return
    const client = entry.client ?? entry.weakClient.deref()
    if (client === undefined) return

    try {
      client.dispatch(this.#buffer, offset)
    } catch (error) {
      warnInternal('an answer could not be settled', error)
    }
  }

  #runAfterBatchTasks(): void {
    if (this.#afterBatchTasks.length === 0) return

    for (const task of this.#afterBatchTasks.splice(0)) {
      try {
        task()
      } catch (error) {
        warnInternal('a notification failed', error)
      }
    }
  }

  // -- Lifetimes

  /** Keeps a client and the event loop alive. The client calls this whenever it begins to wait for a completion. */
  retain(entry: ClientEntry, client: Recipient): void {
    entry.client = client
    if (!entry.isBusy) this.#markBusy(entry)

    if (!this.#holdsEventLoop && entry.keepsAlive) {
      this.#holdsEventLoop = true
      this.#native.refEventLoop(this.number)
    }
  }

  #markBusy(entry: ClientEntry): void {
    entry.isBusy = true
    this.#busyEntries.add(entry)
  }

  #scheduleIdleCheck(): void {
    if (this.#microtasksUntilIdle > 0) return

    for (const entry of this.#busyEntries) {
      if (!entry.isWaiting) {
        this.#microtasksUntilIdle = IDLE_MICROTASKS
        RESOLVED.then(this.#runIdleCheck)
        return
      }
    }
  }

  /**
   * Waits for {@link IDLE_MICROTASKS}, in which a client may answer its last completion with a new call, as a loop
   * does.
   */
  #checkIdle(): void {
    this.#microtasksUntilIdle -= 1
    if (this.#microtasksUntilIdle > 0) {
      RESOLVED.then(this.#runIdleCheck)
      return
    }

    this.#releaseIdleClients()
    this.#flushBusyClients()
  }

  /**
   * A call that follows its client's last completion has no company to wait for, so it is sent before the turn ends.
   */
  #flushBusyClients(): void {
    for (const entry of this.#busyEntries) entry.client?.flush()
  }

  /** Undoes {@link retain} for the clients that expect no completion. */
  #releaseIdleClients(): void {
    let needsEventLoop = false
    for (const entry of this.#busyEntries) {
      if (entry.isWaiting) {
        needsEventLoop ||= entry.keepsAlive
        continue
      }

      this.#busyEntries.delete(entry)
      entry.isBusy = false
      if (entry.client?.isCollectable) entry.client = null
    }

    if (this.#holdsEventLoop && !needsEventLoop) {
      this.#holdsEventLoop = false
      this.#native.unrefEventLoop(this.number)
    }
  }
}

/** Returns the addon and the completion queue of this thread. The first call creates the queue. */
export function openCompletionQueue(): { native: typeof binding; completionQueue: CompletionQueue } {
  const native: typeof binding & { readonly [QUEUE]?: CompletionQueue } = loadNative()

  let completionQueue = native[QUEUE]
  if (completionQueue === undefined) {
    completionQueue = new CompletionQueue(native)
    Object.defineProperty(native, QUEUE, { value: completionQueue })
  }
  return { native, completionQueue }
}
