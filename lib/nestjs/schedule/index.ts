// The entry point `quorlock/nestjs/schedule`: jobs of @nestjs/schedule that run on only one process.

export { DistributedCron, type DistributedCronOptions, type JobOptions } from './distributed-cron.decorator'
