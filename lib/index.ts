// The main entry. It loads the native addon, so that a missing file is reported at once and not at the first lock.

import { loadNative } from './load-native'

loadNative()

export { currentLock } from './current-lock'
export {
  isLockError,
  LockContendedError,
  LockError,
  LockLostError,
  QuorumUnavailableError,
  RedlockClosedError,
} from './errors/classes'
export { FallbackLock } from './fallback-lock'
export { Redlock } from './redlock'
