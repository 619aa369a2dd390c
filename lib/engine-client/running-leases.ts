import type { NativeLease } from './native-lease'

/**
 * The leases whose `withLock` callback is running, in no particular order.
 *
 * A `Set` would do, but one whose members change this often keeps its former members alive until a full garbage
 * collection. Here, each lease knows its index, and the last one fills the gap that another leaves.
 */
export class RunningLeases {
  readonly #leases: NativeLease[] = []

  add(lease: NativeLease): void {
    lease.runningIndex = this.#leases.length
    this.#leases.push(lease)
  }

  delete(lease: NativeLease): void {
    const last = this.#leases.pop()
    if (last === undefined || last === lease) return

    last.runningIndex = lease.runningIndex
    this.#leases[last.runningIndex] = last
  }

  some(predicate: (lease: NativeLease) => boolean): boolean {
    return this.#leases.some(predicate)
  }
}
