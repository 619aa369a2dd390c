// The locks that the callers of one instance hold, and the warnings about those that last too long.

import { quote } from '../errors/describe'
import { formatLock } from '../errors/messages'
import type { Emitter } from '../events/emitter'
import { type LockRequest, lacksMaxHold } from '../options/request'
import type { Settings } from '../options/settings'
import { snapshotAsyncContext } from '../runtime/async-context'
import type { Lease } from './lease'

/** The age at which a lock without a `maxHold` is reported. The alert `LockForgotten` has the same limit. */
const LONG_HOLD_MS = 300_000

/** The least time between two searches for old locks, which takes longer the more locks there are. */
const SEARCH_PAUSE_MS = 1000

/** The same after a search that has led to a warning, so that a service whose calls all hang does not flood its log. */
const WARNING_PAUSE_MS = 60_000

const MAX_NAMED_LOCKS = 5

const RESTART_REMEDY = 'end its work, or restart this process'

/**
 * Each lock enters at its grant, and leaves when it is released or lost. One timer serves them all, and keeps neither the
 * process nor the instance alive.
 *
 * This is on the hot path. As in `RunningLeases`, each lease therefore knows its index in an array.
 */
export class HeldLeases {
  readonly #settings: Settings
  readonly #emitter: Emitter
  readonly #leases: Lease[] = []
  /** A timer keeps the async context in which it was set, and with it a request and its body. */
  readonly #runOutsideRequest = snapshotAsyncContext()

  #cancelSearch: (() => void) | null = null
  #cancelShutdownWarning: (() => void) | null = null

  constructor(settings: Settings, emitter: Emitter) {
    this.#settings = settings
    this.#emitter = emitter
  }

  add(lease: Lease, request: LockRequest): void {
    if (lease.hasEnded) return

    lease.heldIn = this
    lease.heldIndex = this.#leases.push(lease) - 1
    lease.heldSince = this.#settings.clock.now()
    // A fallback may have a `maxHold` of its own.
    lease.warnsOfAge = lacksMaxHold(request, this.#settings) && !lease.hasIssuerMaxHold

    if (lease.warnsOfAge && this.#cancelSearch === null) this.#searchAfter(LONG_HOLD_MS)
  }

  delete(lease: Lease): void {
    lease.heldIn = null
    const last = this.#leases.pop() as Lease
    if (last === lease) return

    last.heldIndex = lease.heldIndex
    this.#leases[last.heldIndex] = last
  }

  /** Names the locks that are still held when a shutdown, which begins now, has lasted for `timeoutMs`. */
  watchShutdown(timeoutMs: number): void {
    const warn = () => {
      if (this.#leases.length === 0) return

      const problem = `the shutdown has outlasted shutdownTimeout (${timeoutMs} ms), and locks are still held`
      this.#emitter.warn('SHUTDOWN', `${problem}: ${this.#formatLeases(this.#leases)}`)
    }
    this.#cancelShutdownWarning ??= this.#settings.clock.after(timeoutMs, warn, { unref: true })
  }

  close(): void {
    this.#cancelSearch?.()
    this.#cancelShutdownWarning?.()
  }

  #searchAfter(ms: number): void {
    // A lease refers to this object, so it is only collected while there is nothing to find.
    const self = new WeakRef(this)
    const { clock } = this.#settings
    this.#cancelSearch = this.#runOutsideRequest(() => clock.after(ms, HeldLeases.#searchIn(self), { unref: true }))
  }

  /** A closure that was created in a method would keep `this` alive. */
  static #searchIn(ref: WeakRef<HeldLeases>): () => void {
    return () => {
      const leases = ref.deref()
      if (leases !== undefined) leases.#search()
    }
  }

  /** Warns of the locks that have reached the age, and plans the search for the next. */
  #search(): void {
    const now = this.#settings.clock.now()
    const old: Lease[] = []
    let nextInMs = Infinity

    for (const lease of this.#leases) {
      if (!lease.warnsOfAge) continue

      const dueInMs = lease.heldSince + LONG_HOLD_MS - now
      if (dueInMs > 0) nextInMs = Math.min(nextInMs, dueInMs)
      else old.push(lease)
    }

    this.#cancelSearch = null
    const pauseMs = old.length > 0 ? WARNING_PAUSE_MS : SEARCH_PAUSE_MS
    if (nextInMs < Infinity) this.#searchAfter(Math.max(Math.ceil(nextInMs), pauseMs))
    if (old.length > 0) this.#warnOfAge(old)
  }

  #warnOfAge(leases: Lease[]): void {
    for (const lease of leases) lease.warnsOfAge = false

    const remedy = leases.some((lease) => lease.isDegraded) ? RESTART_REMEDY : formatRemedy(this.#settings)
    const problem = 'locks are renewed without a limit, and their work may hang or have lost its handle'
    const hint = `To free a lock, ${remedy}. If it is meant to last, give it a maxHold, which may be Infinity`
    this.#emitter.warn('LONG_HOLD', `${problem}: ${this.#formatLeases(leases)}. ${hint}`)
  }

  /** Names the oldest ones, and counts the others. */
  #formatLeases(leases: Lease[]): string {
    const now = this.#settings.clock.now()
    const named = leases
      .toSorted((a, b) => a.heldSince - b.heldSince)
      .slice(0, MAX_NAMED_LOCKS)
      .map((lease) => `${formatLock(lease)} with id ${lease.id} for ${Math.round((now - lease.heldSince) / 1000)} s`)

    const otherCount = leases.length - named.length
    return named.join(', ') + (otherCount > 0 ? ` and ${otherCount} more` : '')
  }
}

/** The command line only reaches locks on Redis nodes, and has to be told where they are. */
function formatRemedy({ native: { nodes, keyPrefix }, sharded }: Settings): string {
  if (nodes[0]?.memory !== undefined) return RESTART_REMEDY

  const prefixOption = keyPrefix === '' ? '' : ` --prefix ${quote(keyPrefix)}`
  return `run npx quorlock unlock <key> --id <id>${prefixOption}${sharded ? ' --sharded' : ''}`
}
