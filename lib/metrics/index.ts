// The entry `quorlock/metrics`. Loads neither prom-client, OpenTelemetry nor the native addon.

export { observeWithProm } from './prom'
export { observeWithOpenTelemetry } from './otel'
