// The entry for ES modules, which exports the same objects as `require('quorlock')`. It does not import the CommonJS
// entry, because on Node.js 20 an error that a CommonJS file throws while it is being imported ends the process, even
// if the importer catches it.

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
