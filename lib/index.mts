// The entry for ES modules, which exports the same objects as `require('quorlock')`. It does not import the CommonJS
// entry, so that a bundler can leave out the classes that a program does not use.

import { loadNative } from './runtime/load-native.js'

loadNative()

export {
  isLockError,
  LockContendedError,
  LockError,
  LockLostError,
  QuorumUnavailableError,
  RedlockClosedError,
} from './errors/classes.js'
export { FallbackLock } from './fallback/fallback-lock.js'
export { Redlock } from './redlock.js'
