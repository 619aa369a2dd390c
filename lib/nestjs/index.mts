// The entry for ES modules, which exports the same objects as `require('quorlock/nestjs')`.

export {
  currentLock,
  getRedlockToken,
  InjectRedlock,
  LeaderElection,
  RedlockExceptionFilter,
  RedlockModule,
  RedlockService,
  RequestSignal,
  TryWithLock,
  WithLock,
} from './index.js'
