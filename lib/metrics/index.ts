// The entry `quorlock/metrics`. Loads neither prom-client, OpenTelemetry nor the native addon.

export { observeWithOpenTelemetry } from './otel'
export { observeWithProm } from './prom'
