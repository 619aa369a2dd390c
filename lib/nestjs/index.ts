// The entry `quorlock/nestjs`, for NestJS 10, 11 and 12. It uses the application's own `@nestjs/common` and
// `@nestjs/core`.

// biome-ignore-all assist/source/organizeImports: the generated declarations list the exports in this order

export { RedlockModule } from './redlock.module'
export type {
  RedlockModuleOptions,
  RedlockModuleAsyncOptions,
  RedlockOptionsFactory,
  RedlockSettings,
} from './module-options'
export { RedlockService, InjectRedlock } from './redlock.service'
export { getRedlockToken } from './tokens'
export { WithLock, TryWithLock, type WithLockDecorator } from './with-lock.decorator'
export { currentLock } from './current-lock'
export { LeaderElection, type LeaderElectionOptions } from './leader-election.decorator'
export type { WithLockDecoratorOptions, LeadershipHooks } from './decorator-types'
export { RequestSignal } from './request-signal.decorator'
export { RedlockExceptionFilter } from './redlock-exception.filter'
export type { LockKey } from '../types'

// The parts of which the types above are made

export type { ModuleOptions, NoNodes, RegistrationOptions } from './module-options'
export type { AnyArgs, Composable } from './decorator-types'
export type {
  AddUndefined,
  AsyncMethod,
  LockedMethodDescriptor,
  SkippableTarget,
  UnspecifiedMethod,
} from './with-lock.decorator'
