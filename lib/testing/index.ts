// The entry point `quorlock/testing`. It loads the native addon right away, so that a missing binary is reported on
// import and not at the first lock.

import { loadNative } from '../runtime/load-native'

loadNative()

export type { TestRedlockOptions } from './test-redlock'
export { TestRedlock } from './test-redlock'
