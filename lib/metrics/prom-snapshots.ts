// Lets the sampled metrics of one scrape share one call of `stats()`, although prom-client collects each metric on its own.
//
// prom-client does not say when a scrape begins or ends. But it collects all metrics synchronously, in the order of their
// registration. So snapshots are only passed on from one metric to the next, and only until the next microtask.

import { type ObservedInstances, type Snapshot, takeSnapshots } from './observation'

export class ScrapeSnapshots {
  readonly #instances: ObservedInstances
  /** What the metric that was collected last has read, and the position of that metric. */
  #previous: { position: number; snapshots: Snapshot[] } | undefined

  constructor(instances: ObservedInstances) {
    this.#instances = instances
  }

  /** @param position that of the metric in the order of registration */
  read(position: number): Snapshot[] {
    const snapshots = this.#previous?.position === position - 1 ? this.#previous.snapshots : this.#take()
    this.#previous = { position, snapshots }
    return snapshots
  }

  #take(): Snapshot[] {
    // Fake timers can replace `queueMicrotask`.
    void Promise.resolve().then(() => {
      this.#previous = undefined
    })
    return takeSnapshots(this.#instances)
  }
}
