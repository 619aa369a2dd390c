// The metrics of an instance in a Nest application.

export { RedlockMetricsModule } from './module'
