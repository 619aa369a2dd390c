// Lets the next call inherit the attempt of one that was aborted. In a backlog of calls with a timeout, the first in line
// is always about to be aborted. If each began anew, none would last long enough to get the lock.

import type { AdvisoryLocks } from './sql'
import type { Transaction } from './transaction'

/** The attempt of an aborted call, which goes on for as long as the next call in line can use it. */
interface Orphan {
  readonly parent: PlaceInLine
  /** Null while the attempt is still running. */
  readonly granted: Transaction | null
  discard(): void
}

/** The calls of a provider for one key. */
export interface Line {
  /** The calls that wait for the key or hold it, in the order of their arrival. */
  readonly calls: Set<PlaceInLine>
  orphan: Orphan | null
}

/** The place of one call in the lines for its keys. */
export class PlaceInLine {
  readonly #lines: ReadonlyMap<string, Line>
  readonly #locks: AdvisoryLocks

  /** @param lines the line for each of the call's locks, by its id */
  constructor(lines: ReadonlyMap<string, Line>, locks: AdvisoryLocks) {
    this.#lines = lines
    this.#locks = locks

    for (const { calls } of lines.values()) calls.add(this)
  }

  /** Takes the call out of its lines, and discards the attempts that no other call can inherit. */
  end(): void {
    for (const { calls } of this.#lines.values()) calls.delete(this)

    for (const { orphan } of this.#lines.values()) {
      if (orphan === null || orphan.parent.#hasHeir) continue

      orphan.parent.#setOrphan(null)
      orphan.discard()
    }
  }

  /** The call was aborted during an attempt. Calls `interrupt` as soon as no other call could inherit that. */
  leaveAttempt(interrupt: () => void): void {
    if (this.#hasHeir) this.#setOrphan({ parent: this, granted: null, discard: interrupt })
    else interrupt()
  }

  /** The call was aborted, but has got its locks. Leaves them to the next call, or else releases them. */
  async leaveGrant(granted: Transaction): Promise<void> {
    const discard = () => granted.end().catch(() => {})

    if (this.#hasHeir) this.#setOrphan({ parent: this, granted, discard })
    else await discard()
  }

  /** Returns the locks that an aborted call has left to this one, which must have its local lock by now. */
  inherit(): Transaction | null {
    const [line] = this.#lines.values()
    const orphan = line?.orphan
    if (!orphan?.granted || !this.#wantsSameAs(orphan.parent)) return null

    this.#setOrphan(null)
    if (!orphan.granted.hasEnded && !orphan.granted.isSilent) return orphan.granted

    orphan.discard()
    return null
  }

  /** Whether the next call for each key wants the same locks. Shared calls do not wait for each other. */
  get #hasHeir(): boolean {
    if (this.#locks.shared) return false

    return this.#lines.values().every(({ calls }) => {
      const next = calls.values().find((call) => call !== this)
      return next !== undefined && this.#wantsSameAs(next)
    })
  }

  #wantsSameAs(other: PlaceInLine): boolean {
    const { ids, shared, ttl } = other.#locks
    const hasSameIds = other.#lines.size === this.#lines.size && ids.every((id) => this.#lines.has(id))
    return hasSameIds && shared === this.#locks.shared && ttl === this.#locks.ttl
  }

  #setOrphan(orphan: Orphan | null): void {
    for (const line of this.#lines.values()) line.orphan = orphan
  }
}
