// The entry for ES modules, which exports the same objects as `require('quorlock/nestjs/schedule')`.

export { DistributedCron } from './index.js'
