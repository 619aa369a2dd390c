// observeWithProm: keeps figures in the user's registry of prom-client. Several observations may share one registry.

import { invalidArgType } from '../errors/arguments'
import { BUCKETS, recorded, recorderInto, sampled } from './definitions'
import { alreadyObserved, Observation, parseCommon, refuseTwice, WITHOUT_CLASS } from './observation'

const ACQUIRE_OUTCOMES = ['acquired', 'degraded', 'contended', 'skipped', 'foreign', 'unavailable', 'aborted', 'closed']

/** The metrics in one registry, shared by all observations there. */
class PromMetrics {
  targets = new Map() // instance -> its name
  #register
  #metrics = {} // by recorded figure
  #all = []

  constructor(client, register) {
    this.#register = register
    const make = (Kind, figure, rest) => {
      const metric = new Kind({ name: figure.name, help: figure.help, registers: [register], ...rest })
      this.#all.push(metric)
      return metric
    }
    for (const [name, figure] of Object.entries(recorded)) {
      const rest = figure.kind === 'Histogram' ? { buckets: BUCKETS } : {}
      this.#metrics[name] = make(client[figure.kind], figure, { labelNames: figure.labels, ...rest })
    }
    const { targets } = this
    for (const figure of sampled) {
      make(figure.kind === 'Counter' ? client.Counter : client.Gauge, figure, {
        labelNames: ['redlock', ...(figure.labels ?? [])],
        aggregator: figure.aggregator ?? (figure.kind === 'Gauge' ? 'max' : 'sum'),
        collect() {
          this.reset()
          for (const [redlock, name] of targets) {
            for (const [labels, value] of figure.values(redlock.stats())) this.inc({ redlock: name, ...labels }, value)
          }
        },
      })
    }
  }

  add(figure, labels, value) {
    const metric = this.#metrics[figure]
    if (recorded[figure].kind === 'Histogram') metric.observe(labels, value)
    else metric.inc(labels, value)
  }

  /** Makes series start at 0. A series that starts with its first event shows no increase for that event. */
  zero(redlock, outcomes) {
    for (const outcome of outcomes) this.#metrics.acquire.zero({ redlock, outcome })
  }

  /** Whether the registry still has all metrics. The user may have cleared it. */
  get areRegistered() {
    return this.#all.every((metric) => this.#register.getSingleMetric(metric.name) === metric)
  }

  remove() {
    for (const metric of this.#all) {
      if (this.#register.getSingleMetric(metric.name) === metric) this.#register.removeSingleMetric(metric.name)
    }
  }
}

/** Bundlers cannot read the name here. They would fail without the package, which not everybody has. */
const load = (name) => require(name)

/** Registry -> its metrics, while an instance is observed there. */
const kept = new WeakMap()

/** @returns {{ stop(): void }} */
export function observeWithProm(options) {
  const common = parseCommon(options, ['client', 'register'])
  const { redlock, name, keyClass } = common
  const client = clientOf(options.client)
  const register = registerOf(options.register === undefined ? client.register : options.register)
  const metrics = metricsIn(register, () => new PromMetrics(client, register))
  refuseTwice(metrics.targets, common, 'registry')
  metrics.zero(name, keyClass === undefined ? ACQUIRE_OUTCOMES : WITHOUT_CLASS)
  const observation = new Observation(common, recorderInto(metrics.add.bind(metrics)))
  metrics.targets.set(redlock, name)
  observation.start()
  return {
    stop() {
      if (!observation.stop()) return
      metrics.targets.delete(redlock)
      if (metrics.targets.size > 0) return
      metrics.remove()
      if (kept.get(register) === metrics) kept.delete(register)
    },
  }
}

function clientOf(given = load('prom-client')) {
  const isClient = ['Histogram', 'Counter', 'Gauge'].every((name) => typeof given?.[name] === 'function')
  if (!isClient) throw invalidArgType('client', 'be what prom-client exports', given)
  return given
}

function registerOf(given) {
  if (typeof given?.registerMetric !== 'function')
    throw invalidArgType('register', 'be a Registry of prom-client', given)
  return given
}

function metricsIn(register, make) {
  const known = kept.get(register)
  if (known?.areRegistered) return known
  const names = [...Object.values(recorded), ...sampled].map((figure) => figure.name)
  const taken = names.find((name) => register.getSingleMetric(name) !== undefined)
  if (taken !== undefined)
    throw alreadyObserved(`this registry has another metric called ${taken}; give another registry`)
  const made = make()
  kept.set(register, made)
  return made
}
