// The metrics of an instance in a Nest application.

export { RedlockMetricsModule } from './redlock-metrics.module'
