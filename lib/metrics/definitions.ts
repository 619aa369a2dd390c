// The figures. Messages make `recorded` figures. A collection reads `sampled` ones from `stats()`. Names have their unit, and counters
// `_total`, so that every exporter of OpenTelemetry gives Prometheus the names that prom-client gives.

import { MS_PER_S } from './observation'

const QUANTILES = { p50: '0.5', p99: '0.99' }

/** Bounds of the histograms in seconds, from one round trip in a data centre to the longest sensible wait and hold. */
export const BUCKETS = [0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10, 30, 60]

export const recorded = {
  acquire: {
    name: 'quorlock_acquire_seconds',
    kind: 'Histogram',
    unit: 's',
    help: 'Time until a call for a lock ended',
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
}

/**
 * `values` gives pairs of labels and value. `aggregator` is how prom-client makes one value of those of several processes. The
 * default is the sum, and for a gauge the largest one.
 */
export const sampled = [
  {
    name: 'quorlock_extensions_total',
    kind: 'Counter',
    unit: '{extension}',
    help: 'Extensions and renewals that succeeded',
    values: ({ extended }) => [[{}, extended]],
  },
  {
    name: 'quorlock_renewals_late_total',
    kind: 'Counter',
    unit: '{renewal}',
    help: 'Renewals that succeeded when less than a third of the ttl was left',
    values: ({ renewedLate }) => [[{}, renewedLate]],
  },
  {
    name: 'quorlock_locks_held',
    kind: 'UpDownCounter',
    unit: '{lock}',
    help: 'Locks held now',
    values: ({ held }) => [[{}, held]],
  },
  {
    name: 'quorlock_oldest_lock_seconds',
    kind: 'Gauge',
    unit: 's',
    help: 'Age of the oldest lock held now; 0 without one',
    values: ({ oldest = 0 }) => [[{}, oldest / MS_PER_S]],
  },
  {
    name: 'quorlock_calls_waiting',
    kind: 'UpDownCounter',
    unit: '{call}',
    help: 'Calls that wait for a lock now',
    values: ({ waiting }) => [[{}, waiting]],
  },
  {
    name: 'quorlock_degraded',
    kind: 'Gauge',
    help: 'Whether the fallback gives the locks now; 0 without one',
    values: ({ degraded }) => [[{}, Number(degraded)]],
  },
  {
    name: 'quorlock_other_nodes',
    kind: 'Gauge',
    help: 'Whether processes lock the same keys on other nodes',
    values: ({ otherNodes = false }) => [[{}, Number(otherNodes)]],
  },
  {
    name: 'quorlock_node_up',
    kind: 'Gauge',
    help: 'Whether the node gives locks',
    aggregator: 'min',
    labels: ['node'],
    values: ({ nodes }) => nodes.map(({ name, state }) => [{ node: name }, Number(state === 'up')]),
  },
  {
    name: 'quorlock_node_round_trip_seconds',
    kind: 'Gauge',
    unit: 's',
    help: 'Round-trip times lately, by quantile',
    labels: ['node', 'quantile'],
    values: ({ nodes }) =>
      nodes.flatMap(({ name, rtt }) =>
        Object.entries(QUANTILES).map(([p, quantile]) => [{ node: name, quantile }, rtt[p] / MS_PER_S]),
      ),
  },
]

/** Makes the recorder of an observation. @param {Function} add adds a value to a figure by its name */
export const recorderInto = (add) => ({
  acquired: (labels, seconds) => add('acquire', labels, seconds),
  released: (labels, seconds) => add('hold', labels, seconds),
  lost: (labels, count) => add('lost', labels, count),
})
