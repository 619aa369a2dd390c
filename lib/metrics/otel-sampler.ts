// Reports the sampled metrics of all instances that one OpenTelemetry meter observes.
//
// The SDK goes on exporting the last value of a series that is no longer reported, such as that of a replaced node or of
// a stopped observation. So each series that ends gets a final value at the next collection.

import type * as otel from '@opentelemetry/api'
import { type Labels, SAMPLED_METRICS, type Sample, type SampledMetric } from './definitions'
import { type ObservedInstances, takeSnapshots } from './observation'

interface Instrument {
  readonly definition: SampledMetric
  readonly observable: otel.Observable
  /** The series of the last collection that will need a final value, by their labels as JSON. */
  openSeries: Map<string, Labels>
}

export class Sampler {
  readonly instances: ObservedInstances = new Map()
  readonly #meter: otel.Meter
  readonly #instruments: Instrument[]
  #isAttached = false

  constructor(meter: otel.Meter) {
    this.#meter = meter
    this.#instruments = SAMPLED_METRICS.map((definition) => {
      const { name, kind, unit, help } = definition
      const options: otel.MetricOptions = unit === undefined ? { description: help } : { unit, description: help }
      return { definition, observable: meter[`createObservable${kind}`](name, options), openSeries: new Map() }
    })
  }

  /** Registers the callback with the meter, which may throw. */
  attach(): void {
    if (!this.#isAttached) this.#meter.addBatchObservableCallback(this.#collect, this.#listObservables())
    this.#isAttached = true
  }

  /** Removes the callback, unless it has anything left to report. */
  detachIfDone(): void {
    const hasWork = this.instances.size > 0 || this.#instruments.some(({ openSeries }) => openSeries.size > 0)
    if (hasWork || !this.#isAttached) return

    this.#isAttached = false
    this.#meter.removeBatchObservableCallback(this.#collect, this.#listObservables())
  }

  #listObservables(): otel.Observable[] {
    return this.#instruments.map(({ observable }) => observable)
  }

  /** All metrics share this callback, so that each collection calls `stats()` only once for each instance. */
  readonly #collect: otel.BatchObservableCallback = (result) => {
    const snapshots = takeSnapshots(this.instances)

    for (const instrument of this.#instruments) {
      const current = snapshots.flatMap(({ name, stats }) =>
        instrument.definition.sample(stats).map(([labels, value]): Sample => [{ redlock: name, ...labels }, value]),
      )
      for (const [labels, value] of addFinalValues(instrument, current)) {
        result.observe(instrument.observable, value, labels)
      }
    }

    // The SDK is iterating over its callbacks right now.
    if (snapshots.length === 0) void Promise.resolve().then(() => this.detachIfDone())
  }
}

/** Adds a final value for each series that the previous collection had, and the `current` one lacks. */
function addFinalValues(instrument: Instrument, current: Sample[]): Sample[] {
  const { kind, finalValue = 0 } = instrument.definition
  if (kind === 'Counter') return current

  const previous = instrument.openSeries
  instrument.openSeries = new Map(current.map(([labels]) => [JSON.stringify(labels), labels]))

  const ended = [...previous].filter(([id]) => !instrument.openSeries.has(id))
  return [...current, ...ended.map(([, labels]): Sample => [labels, finalValue])]
}
