// The entry for ES modules, which exports the same objects as `require('quorlock/metrics')`.

export { observeWithProm, observeWithOpenTelemetry } from './index.js'
