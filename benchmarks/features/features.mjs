// How each feature differs from a plain mutex on three servers. The interfaces read this, so that any of them can run any
// feature that it supports.

import { loadTool } from '../../testbed/peers.js'

export const TTL_MS = 10_000

/**
 * @typedef {object} Feature
 * @property {'memory' | 'postgres'} [store] where the locks are, if not in Redis
 * @property {number} [nodeCount]
 * @property {boolean} [fencing]
 * @property {'local'} [fallback]
 * @property {boolean} [shared]
 * @property {boolean} [triesOnce] whether a call gives up at once if its key is held
 * @property {(redlock: object) => Promise<unknown>} [observe] attaches metrics to the instance
 * @property {(lock: object) => Promise<unknown>} [whileHeld] what each call does with its lock
 *
 * @typedef {Feature & { nodes: string[], postgresUrl?: string, limit?: number, isPipelined: boolean }} Setup
 * @typedef {(key: string | string[], held: (lock: object) => unknown) => Promise<unknown>} Call Runs `held` under a lock.
 * @typedef {(setup: Setup) => Promise<Call>} Interface
 */

/**
 * The permits of a semaphore and the keys of an array come from the size of a comparison.
 * @type {Record<string, Feature>}
 */
export const FEATURES = {
  mutex: {},
  'one node': { nodeCount: 1 },
  'try-lock': { triesOnce: true },
  semaphore: {},
  array: {},
  shared: { shared: true },
  fencing: { fencing: true },
  extend: { whileHeld: (lock) => lock.extend(TTL_MS) },
  fallback: { fallback: 'local' },
  'prom-client': { observe: observeWithProm },
  OpenTelemetry: { observe: observeWithOpenTelemetry },
  memory: { store: 'memory' },
  Postgres: { store: 'postgres' },
  'Postgres try-lock': { store: 'postgres', triesOnce: true },
  'Postgres array': { store: 'postgres' },
  'Postgres shared': { store: 'postgres', shared: true },
}

/** @type {Feature['observe']} */
async function observeWithProm(redlock) {
  const metrics = await import('../../dist/metrics/index.js')
  const { Registry } = await import('prom-client')
  metrics.observeWithProm({ redlock, register: new Registry() })
}

/** @type {Feature['observe']} */
async function observeWithOpenTelemetry(redlock) {
  const metrics = await import('../../dist/metrics/index.js')
  const sdk = loadTool('@opentelemetry/sdk-metrics')
  // Without a reader, the SDK would record nothing.
  const exporter = new sdk.InMemoryMetricExporter(sdk.AggregationTemporality.CUMULATIVE)
  const provider = new sdk.MeterProvider({ readers: [new sdk.PeriodicExportingMetricReader({ exporter })] })
  metrics.observeWithOpenTelemetry({ redlock, meter: provider.getMeter('bench') })
}
