// The entry for ES modules, which exports the same objects as `require('quorlock/nestjs/terminus')`.

export { RedlockHealthIndicator } from './index.js'
