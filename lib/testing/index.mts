// The entry for ES modules, which exports the same class as `require('quorlock/testing')`. See ../index.mts for why it
// does not import the CommonJS entry.

import { loadNative } from '../runtime/load-native.js'

loadNative()

export { TestRedlock } from './test-redlock.js'
