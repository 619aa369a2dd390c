// The entry point `quorlock/nestjs/schedule`: jobs of @nestjs/schedule that run on only one process.

export type { Composable } from '../decorator-types'
export {
  DistributedCron,
  type DistributedCronOptions,
  type JobDecorator,
  type JobOptions,
} from './distributed-cron.decorator'
