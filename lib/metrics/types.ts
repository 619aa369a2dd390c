// The public types of `quorlock/metrics`, which `quorlock/nestjs/metrics` uses too.
//
// They describe the objects of prom-client and OpenTelemetry structurally instead of importing the real types, because
// most users have installed only one of the two packages, and an import of the other would fail to compile. A parameter
// of type `never` accepts a method with any parameter type, so it saves us from copying the details. prom.ts and
// otel.ts check at compile time that the real types satisfy these.

import type { Redlock } from '../redlock'
import type { LockKey } from '../types'

/** The options that `PromOptions` and `OpenTelemetryOptions` have in common. */
export interface ObserveOptions {
  /** The instance to observe. With a fallback, pass the `FallbackLock`, or `quorlock_degraded` stays 0. */
  redlock: Redlock<boolean>

  /**
   * The value of the label `redlock`, which tells several instances apart. It must not be empty.
   *
   * @default 'default'
   */
  name?: string | undefined

  /**
   * Maps a key to its class, which becomes the label `key_class`. It is called for every lock. Choose from a fixed list
   * instead of cutting a part out of the key, because every process keeps dozens of time series for each class.
   *
   * After 100 different classes, further ones are counted as `other`, and so is any result that is empty or not a
   * string. The first time that happens, quorlock emits a process warning (`QUORLOCK_KEY_CLASS`).
   *
   * @default the metrics have no label `key_class`
   */
  keyClass?: ((key: LockKey) => string) | undefined
}

/** A running observation of one instance. */
export interface Observation {
  /**
   * Stops recording metrics for the instance. Calling it again has no effect.
   *
   * @example
   * ```ts
   * const observation = observeWithProm({ redlock })
   *
   * // Later, when you no longer need the metrics:
   * observation.stop()
   * ```
   */
  stop(): void
}

/** The exports of prom-client, as in `import * as client from 'prom-client'`. */
export interface PromClient {
  /** The global registry, which is the default. */
  register: PromRegistry
  /** The class for waiting and holding times. */
  Histogram: new (
    configuration: never,
  ) => object
  /** The class for totals. */
  Counter: new (
    configuration: never,
  ) => object
  /** The class for current values. */
  Gauge: new (
    configuration: never,
  ) => object
}

/** A `Registry` of prom-client. */
export interface PromRegistry {
  /** Finds out whether a name is taken. */
  getSingleMetric(name: string): unknown
  /** Called by prom-client for each metric that quorlock creates. */
  registerMetric(metric: never): void
  /** Removes a metric when the last observation stops. */
  removeSingleMetric(name: string): void
}

/** The options of `observeWithProm`. */
export interface PromOptions extends ObserveOptions {
  /**
   * The exports of `prom-client` or `@prometheus-io/client`.
   *
   * @default the one that is installed. With both, pass this or `register`.
   */
  client?: PromClient | undefined

  /**
   * The registry in which to register the metrics.
   *
   * @default the global registry, `client.register`
   */
  register?: PromRegistry | undefined
}

/** A `Meter` of OpenTelemetry. */
export interface MetricsMeter {
  /** Creates the instruments for waiting and holding times. */
  createHistogram(name: string, options?: object): { record(value: number, attributes?: Record<string, string>): void }
  /** Creates the instrument for lost locks. */
  createCounter(name: string, options?: object): { add(value: number, attributes?: Record<string, string>): void }
  /** Creates the instruments for totals that are read from `stats()`. */
  createObservableCounter(name: string, options?: object): object
  /** Creates the instruments for current counts that are read from `stats()`. */
  createObservableUpDownCounter(name: string, options?: object): object
  /** Creates the instruments for other current values that are read from `stats()`. */
  createObservableGauge(name: string, options?: object): object
  /** Registers the callback that reads `stats()` for each collection. */
  addBatchObservableCallback(callback: never, observables: never): void
  /** Removes that callback once all observations have stopped, and their final values have been collected. */
  removeBatchObservableCallback(callback: never, observables: never): void
}

/** A `Tracer` of OpenTelemetry. */
export interface WaitTracer {
  /** Creates the span of a wait, once that wait has ended. */
  startSpan(
    name: string,
    options?: { startTime?: number; attributes?: Record<string, string | number> },
  ): {
    setStatus(status: { code: number; message?: string }): unknown
    end(endTime?: number): void
  }
}

/** The options of `observeWithOpenTelemetry`. */
export interface OpenTelemetryOptions extends ObserveOptions {
  /** The meter that creates the instruments, such as `metrics.getMeter('orders')` of `@opentelemetry/api`. */
  meter: MetricsMeter

  /**
   * A tracer, such as `trace.getTracer('orders')`. Each call that waited longer than 5 ms then gets a span named
   * `lock wait`, whose attributes give the outcome, the number of attempts and the id of the holder.
   *
   * @default no spans
   */
  tracer?: WaitTracer | undefined
}
