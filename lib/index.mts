// The entry for ES modules, which exports the same objects as `require('quorlock')`.

export {
  FallbackLock,
  isLockError,
  LockContendedError,
  LockError,
  LockLostError,
  QuorumUnavailableError,
  Redlock,
  RedlockClosedError,
} from './index.js'
