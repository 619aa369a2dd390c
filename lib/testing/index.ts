// The entry `quorlock/testing`. It loads the native addon, so that a missing file is reported at once.

import { loadNative } from '../load-native'

loadNative()

export { TestRedlock } from './test-redlock'
