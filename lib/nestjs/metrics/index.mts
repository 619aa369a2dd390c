// The entry for ES modules, which exports the same objects as `require('quorlock/nestjs/metrics')`.

export { RedlockMetricsModule } from './index.js'
