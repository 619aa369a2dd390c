// The entry for CommonJS applications.

export { LeaderElection } from './leader-election.decorator'
export { OncePerTick } from './once-per-tick.decorator'
export { RedlockModule } from './redlock.module'
export { InjectRedlock, RedlockService } from './redlock.service'
export { RedlockExceptionFilter } from './redlock-exception.filter'
export { RequestSignal } from './request-signal.decorator'
export { getRedlockToken } from './tokens'
export { TryWithLock, WithLock } from './with-lock.decorator'
