// The entry for ES modules, which exports the same objects as `require('quorlock/metrics')`.

export { observeWithOpenTelemetry, observeWithProm } from './index.js'
