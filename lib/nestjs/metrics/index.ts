// The entry point `quorlock/nestjs/metrics`, which reports the metrics of an instance while a Nest application runs.
// docs/reference/metrics.md lists the metrics.

export type { MetricsMeter, ObserveOptions, PromClient, PromRegistry, WaitTracer } from '../../metrics/types'
export { RedlockMetricsModule, type RedlockMetricsOptions } from './redlock-metrics.module'
