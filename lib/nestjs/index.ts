// The entry for CommonJS applications.

export { RedlockExceptionFilter } from './exception-filter'
export { LeaderElection } from './leader-election'
export { RedlockModule } from './module'
export { RequestSignal } from './request-signal'
export { RedlockService, InjectRedlock } from './service'
export { getRedlockToken } from './tokens'
export { WithLock, TryWithLock, OncePerTick } from './with-lock'
