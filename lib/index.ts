// The main entry. It loads the native addon, so that a missing file is reported at once and not at the first lock.

import { loadNative } from './load-native'

loadNative()

export { Redlock } from './redlock'
export { FallbackLock } from './fallback-lock'
export { currentLock } from './current-lock'
export {
  LockError,
  LockContendedError,
  QuorumUnavailableError,
  LockLostError,
  RedlockClosedError,
  isLockError,
} from './errors'
