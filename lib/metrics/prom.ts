// Reports the metrics to a registry of prom-client. The package is loaded only when `observeWithProm` is called without
// the option `client`.

import type * as prom from 'prom-client'
import {
  BUCKETS_SECONDS,
  type Labels,
  RECORDED_METRICS,
  type RecordedMetric,
  SAMPLED_METRICS,
  type SampledMetric,
} from './definitions'
import {
  type AcquireOutcome,
  alreadyObservedError,
  assertNotObserved,
  ChannelObserver,
  type ObservedInstances,
  parseCommonOptions,
  type Recorder,
  type Snapshot,
  UNCLASSIFIED_OUTCOMES,
} from './observation'
import { type Client, type Registry, resolveClient } from './prom-client'
import { ScrapeSnapshots } from './prom-snapshots'
import type { Observation, PromOptions } from './types'

/** Every metric of prom-client has a `name`, although its typings leave that out. */
type NamedMetric = prom.Metric & { readonly name: string }

const ACQUIRE_OUTCOMES: readonly AcquireOutcome[] = [
  'acquired',
  'degraded',
  'contended',
  'skipped',
  'foreign',
  'unavailable',
  'lost',
  'aborted',
  'closed',
]

/** Has an entry for as long as at least one instance is observed in the registry. */
const metricsByRegistry = new WeakMap<Registry, RegistryMetrics>()

/**
 * Registers the metrics of an instance with prom-client or its successor `@prometheus-io/client`, and keeps them up to
 * date until you call `stop()`. docs/reference/metrics.md lists the metrics.
 *
 * You can observe several instances in one registry if each has its own `name`. They share the metrics, which the last
 * `stop()` removes from the registry.
 *
 * An error while recording does not affect your locks. The first one causes a process warning (`QUORLOCK_METRICS`).
 *
 * @throws {TypeError} if an option is invalid, prom-client is older than 13.2, or both packages are installed and you
 * pass neither `register` nor `client`
 * @throws {Error} with the code `ERR_QUORLOCK_OBSERVED` if the registry already observes this instance or another one
 * with the same name, or if it has an unrelated metric with the name of one of ours
 * @throws {Error} with the code `MODULE_NOT_FOUND` if you pass no `client` and neither package is installed
 *
 * @example
 * ```ts
 * import { register } from 'prom-client'
 *
 * const observation = observeWithProm({ redlock, register })
 *
 * app.get('/metrics', async (_request, response) => {
 *   response.type(register.contentType).send(await register.metrics())
 * })
 * ```
 */
export function observeWithProm(options: PromOptions): Observation {
  const common = parseCommonOptions(options, ['client', 'register'])
  const { redlock, name, keyClass } = common
  const { client, registry } = resolveClient(options)

  const metrics = getOrCreateMetrics(client, registry)
  assertNotObserved(metrics.instances, common, 'registry')
  metrics.zeroAcquireSeries(name, keyClass === undefined ? ACQUIRE_OUTCOMES : UNCLASSIFIED_OUTCOMES)

  const observer = new ChannelObserver(common, metrics)
  metrics.instances.set(redlock, name)
  observer.start()

  return {
    stop() {
      if (!observer.stop()) return

      metrics.instances.delete(redlock)
      if (metrics.instances.size > 0) return

      metrics.unregister()
      if (metricsByRegistry.get(registry) === metrics) metricsByRegistry.delete(registry)
    },
  }
}

function getOrCreateMetrics(client: Client, registry: Registry): RegistryMetrics {
  const existing = metricsByRegistry.get(registry)
  if (existing?.areRegistered) return existing

  const names = [...Object.values(RECORDED_METRICS), ...SAMPLED_METRICS].map(({ name }) => name)
  const takenName = names.find((name) => registry.getSingleMetric(name) !== undefined)
  if (takenName !== undefined) {
    throw alreadyObservedError(`this registry has another metric called ${takenName}. Pass a different registry`)
  }

  const metrics = new RegistryMetrics(client, registry)
  metricsByRegistry.set(registry, metrics)
  return metrics
}

/**
 * Our metrics in one registry. A registry accepts each metric name only once, so all the instances that are observed
 * there share these objects, and the label `redlock` tells their series apart.
 */
class RegistryMetrics implements Recorder {
  readonly instances: ObservedInstances = new Map()
  readonly #registry: Registry
  readonly #acquire: prom.Histogram
  readonly #hold: prom.Histogram
  readonly #lost: prom.Counter
  /**
   * The metrics by the names under which they were registered. Their own `name` is no substitute: an OpenMetrics
   * registry removes the suffix `_total` from it at the first scrape.
   */
  readonly #byName: ReadonlyMap<string, prom.Metric>

  constructor(client: Client, registry: Registry) {
    this.#registry = registry
    this.#acquire = createHistogram(client, registry, RECORDED_METRICS.acquire)
    this.#hold = createHistogram(client, registry, RECORDED_METRICS.hold)
    this.#lost = createCounter(client, registry, RECORDED_METRICS.lost)

    const snapshots = new ScrapeSnapshots(this.instances)
    const sampled = SAMPLED_METRICS.map((metric, position) =>
      createSampledMetric(client, registry, metric, () => snapshots.read(position)),
    )
    const all = [this.#acquire, this.#hold, this.#lost, ...sampled] as NamedMetric[]
    this.#byName = new Map(all.map((metric) => [metric.name, metric]))
  }

  /** Whether the registry still has all of the metrics. The user may have cleared it. */
  get areRegistered(): boolean {
    return [...this.#byName.keys()].every((name) => this.#isRegistered(name))
  }

  recordAcquire(labels: Labels, waitedSeconds: number): void {
    this.#acquire.observe(labels, waitedSeconds)
  }

  recordRelease(labels: Labels, heldSeconds: number): void {
    this.#hold.observe(labels, heldSeconds)
  }

  recordLoss(labels: Labels, count: number): void {
    this.#lost.inc(labels, count)
  }

  /** Starts the series at zero, because a series that begins with its first event shows no increase for that event. */
  zeroAcquireSeries(name: string, outcomes: readonly AcquireOutcome[]): void {
    for (const outcome of outcomes) this.#acquire.zero({ redlock: name, outcome })
  }

  unregister(): void {
    for (const name of this.#byName.keys()) {
      if (this.#isRegistered(name)) this.#registry.removeSingleMetric(name)
    }
  }

  #isRegistered(name: string): boolean {
    return this.#registry.getSingleMetric(name) === this.#byName.get(name)
  }
}

function createHistogram(client: Client, registry: Registry, definition: RecordedMetric<'Histogram'>): prom.Histogram {
  const { name, help, labels } = definition
  return new client.Histogram({ name, help, registers: [registry], labelNames: labels, buckets: BUCKETS_SECONDS })
}

function createCounter(client: Client, registry: Registry, definition: RecordedMetric<'Counter'>): prom.Counter {
  const { name, help, labels } = definition
  return new client.Counter({ name, help, registers: [registry], labelNames: labels })
}

function createSampledMetric(
  client: Client,
  registry: Registry,
  definition: SampledMetric,
  readSnapshots: () => Snapshot[],
): prom.Counter | prom.Gauge {
  const { name, kind, help, labels = [], aggregator, sample } = definition

  const configuration = {
    name,
    help,
    registers: [registry],
    labelNames: ['redlock', ...labels],
    aggregator: aggregator ?? (kind === 'Gauge' ? 'max' : 'sum'),

    // A counter cannot be set, so we reset the metric and increment it. That also drops the series of stopped
    // instances.
    collect(this: prom.Counter | prom.Gauge) {
      this.reset()
      for (const { name: redlock, stats } of readSnapshots()) {
        for (const [labels, value] of sample(stats)) this.inc({ redlock, ...labels }, value)
      }
    },
  }

  return kind === 'Counter' ? new client.Counter(configuration) : new client.Gauge(configuration)
}
