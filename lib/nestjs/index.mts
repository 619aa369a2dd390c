// The entry for ES modules, which exports the same objects as `require('quorlock/nestjs')`.

export {
  RedlockExceptionFilter,
  LeaderElection,
  RedlockModule,
  RequestSignal,
  RedlockService,
  InjectRedlock,
  getRedlockToken,
  WithLock,
  TryWithLock,
  OncePerTick,
} from './index.js'
