// The definitions of all metrics, from which prom.ts and otel.ts create their instruments.
//
// There are two sorts. A *recorded* metric is updated whenever a message arrives on a diagnostics channel, whereas a
// *sampled* metric is read from `redlock.stats()` when the metrics are collected.
//
// The names already include their unit, and those of counters end in `_total`. That way, Prometheus sees the same names
// from every OpenTelemetry exporter as it does from prom-client.

import type { Stats } from '../types'

export type Labels = Record<string, string>

interface MetricDefinition<Kind extends string> {
  readonly name: string
  /** The kind of instrument, in OpenTelemetry's terms. */
  readonly kind: Kind
  /** Only OpenTelemetry uses the unit. */
  readonly unit?: string
  readonly help: string
}

export interface RecordedMetric<Kind extends 'Histogram' | 'Counter'> extends MetricDefinition<Kind> {
  readonly unit: string
  readonly labels: readonly string[]
}

export interface SampledMetric extends MetricDefinition<'Counter' | 'UpDownCounter' | 'Gauge'> {
  /** The labels other than `redlock`, which every sampled metric has. */
  readonly labels?: readonly string[]
  /**
   * How prom-client combines the values of several processes. The default is `max` for a gauge, and otherwise `sum`.
   */
  readonly aggregator?: 'min' | 'max' | 'sum'
  /**
   * The last value of a series that ends, which the SDK of OpenTelemetry repeats for ever. It must neither raise a false
   * alert nor hide a true one. The default is 0, and a counter keeps its total.
   */
  readonly finalValue?: number
  /** Returns the current value of each time series. */
  readonly sample: (stats: Stats) => Sample[]
}

export type Sample = [labels: Labels, value: number]

export const MS_PER_SECOND = 1000

/** The histograms' bounds range from one round trip within a data centre to the longest sensible wait or hold. */
export const BUCKETS_SECONDS = [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60]

export const RECORDED_METRICS = {
  acquire: {
    name: 'quorlock_acquire_seconds',
    kind: 'Histogram',
    unit: 's',
    help: 'Time until a call acquired its lock or gave up',
    labels: ['redlock', 'outcome', 'key_class'],
  },
  hold: {
    name: 'quorlock_hold_seconds',
    kind: 'Histogram',
    unit: 's',
    help: 'Time from the grant of a lock to its release',
    labels: ['redlock', 'outcome', 'key_class'],
  },
  lost: {
    name: 'quorlock_locks_lost_total',
    kind: 'Counter',
    unit: '{lock}',
    help: 'Locks lost while held',
    labels: ['redlock', 'reason'],
  },
} satisfies Record<string, RecordedMetric<'Histogram' | 'Counter'>>

export const SAMPLED_METRICS: readonly SampledMetric[] = [
  {
    name: 'quorlock_extensions_total',
    kind: 'Counter',
    unit: '{extension}',
    help: 'Extensions and renewals that succeeded',
    sample: ({ extended }) => [[{}, extended]],
  },
  {
    name: 'quorlock_renewals_late_total',
    kind: 'Counter',
    unit: '{renewal}',
    help: 'Renewals that succeeded when less than a third of the ttl was left',
    sample: ({ renewedLate }) => [[{}, renewedLate]],
  },
  {
    name: 'quorlock_locks_held',
    kind: 'UpDownCounter',
    unit: '{lock}',
    help: 'Locks that are currently held',
    sample: ({ held }) => [[{}, held]],
  },
  {
    name: 'quorlock_oldest_lock_seconds',
    kind: 'Gauge',
    unit: 's',
    help: 'Age of the oldest lock that is currently held, except by a leader, or 0 if there is none',
    sample: ({ oldestHeldFor = 0 }) => [[{}, oldestHeldFor / MS_PER_SECOND]],
  },
  {
    name: 'quorlock_calls_waiting',
    kind: 'UpDownCounter',
    unit: '{call}',
    help: 'Calls that are currently waiting for a lock, except for the candidates of elections',
    sample: ({ waiting, elections = [] }) => {
      const candidates = elections.reduce((sum, election) => sum + election.waiting, 0)
      // The engine only counts a call once it has been sent.
      return [[{}, Math.max(0, waiting - candidates)]]
    },
  },
  {
    name: 'quorlock_leader',
    kind: 'Gauge',
    help: '1 while this instance leads the election, and 0 while it stands by',
    labels: ['election'],
    sample: ({ elections = [] }) => elections.map(({ key, isLeader }) => [{ election: key }, Number(isLeader)]),
  },
  {
    name: 'quorlock_degraded',
    kind: 'Gauge',
    help: '1 while locks are granted by the fallback, otherwise 0',
    sample: ({ degraded }) => [[{}, Number(degraded)]],
  },
  {
    name: 'quorlock_other_nodes',
    kind: 'Gauge',
    help: "1 if other processes lock the same keys on a different list of nodes that shares a server with this instance's, otherwise 0",
    sample: ({ otherNodes = false }) => [[{}, Number(otherNodes)]],
  },
  {
    name: 'quorlock_node_up',
    kind: 'Gauge',
    help: '1 if the node is up and grants locks, otherwise 0',
    aggregator: 'min',
    finalValue: 1,
    labels: ['node'],
    sample: ({ nodes }) =>
      nodes
        .filter(({ state }) => state !== 'closed')
        .map(({ name, state }) => [{ node: name }, Number(state === 'up')]),
  },
  {
    name: 'quorlock_node_round_trip_seconds',
    kind: 'Gauge',
    unit: 's',
    help: 'Quantiles of recent round-trip times to the node',
    labels: ['node', 'quantile'],
    sample: ({ nodes }) =>
      nodes.flatMap(({ name, rtt }): Sample[] => [
        [{ node: name, quantile: '0.5' }, rtt.p50 / MS_PER_SECOND],
        [{ node: name, quantile: '0.99' }, rtt.p99 / MS_PER_SECOND],
      ]),
  },
]
