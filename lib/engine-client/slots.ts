// What a client keeps about its calls and locks, under the slots by which the addon refers to them.

import type { Call } from './call'
import type { NativeLease } from './native-lease'

/**
 * The work of one client.
 *
 * The addon answers every call at once with a *slot*, a small integer by which it refers to the call from then on. The
 * waiting call is stored in `calls`, and once it is granted, its lease is stored in `leases` under the same slot. The
 * addon reuses a slot after the call's final completion, but not before the details of that completion have been taken.
 */
export class Slots {
  readonly calls = new SlotTable<Call>()
  /** The granted locks whose release has not completed, even if their caller has gone. */
  readonly leases = new SlotTable<NativeLease>()
  /** The leases that have an extension in flight. */
  readonly extending = new SlotTable<NativeLease>()
  /** The leases that have a release or a transfer in flight. */
  readonly releasing = new SlotTable<NativeLease>()

  /** Whether the engine still owes a completion. This keeps the event loop alive, and `close()` from disconnecting. */
  get expectsCompletion(): boolean {
    return !this.calls.isEmpty || !this.extending.isEmpty || !this.releasing.isEmpty
  }

  clear(): void {
    for (const table of [this.calls, this.leases, this.extending, this.releasing]) table.takeAll()
  }
}

/** A map from slots to entries. It is backed by an array, because a `Map` allocates as its entries come and go. */
class SlotTable<T> {
  readonly #entries: (T | undefined)[] = []
  #size = 0

  get isEmpty(): boolean {
    return this.#size === 0
  }

  /** All slots from this one on are vacant. */
  get end(): number {
    return this.#entries.length
  }

  get(slot: number): T | undefined {
    return this.#entries[slot]
  }

  set(slot: number, entry: T): void {
    if (this.#entries[slot] === undefined) this.#size += 1
    this.#entries[slot] = entry
  }

  /** Removes the entry of a slot, and returns it. */
  take(slot: number): T | undefined {
    const entry = this.#entries[slot]
    if (entry === undefined) return undefined

    this.#entries[slot] = undefined
    this.#size -= 1
    return entry
  }

  /** Removes all entries, and returns them. */
  takeAll(): T[] {
    this.#size = 0
    return this.#entries.splice(0).filter((entry) => entry !== undefined)
  }

  *[Symbol.iterator](): Generator<[slot: number, entry: T]> {
    for (const [slot, entry] of this.#entries.entries()) {
      if (entry !== undefined) yield [slot, entry]
    }
  }
}
