/// <reference types="node" preserve="true" />

// The API of redlock 4, redlock 5 and their fork @sesamecare-oss/redlock, built on quorlock's public API.
//
// redlock 4 exports the class itself, redlock 5 exports it as `default`, and the fork exports it as `Redlock`. This
// entry does all three, so that no import has to change.

import { ExecutionError, ResourceLockedError } from './errors'
import { Lock } from './lock'
import { Redlock as BaseRedlock } from './redlock'
import type {
  Callback,
  CompatibleRedisClient,
  ExecutionResult,
  ExecutionStats,
  Options,
  RedlockAbortSignal,
  RedlockUsingContext,
  Routine,
} from './types'

// TypeScript merges a namespace only with a class of the same file, so the exported class is declared here.
class Redlock extends BaseRedlock {}

/** The class of the fork, which locks in the database of its setting `db`, whichever database its clients use. */
class ForkedRedlock extends Redlock {
  protected static override chooseDatabase(settings: Options | null | undefined): number {
    const db = settings?.db as number
    return Number.isInteger(db) && db >= 0 && db <= 15 ? db : 0
  }
}

declare namespace Redlock {
  export type {
    Callback,
    CompatibleRedisClient,
    ExecutionResult,
    ExecutionStats,
    Options,
    Options as Settings,
    RedlockAbortSignal,
    RedlockUsingContext,
    Routine,
  }
  export { ExecutionError, ExecutionError as LockError, Lock, Redlock, Redlock as default, ResourceLockedError }
}

// Node.js finds the named exports of a CommonJS module by scanning it for assignments of exactly this form. Without
// them, `import { Lock } from 'redlock'` would fail in an ES module.
module.exports = Redlock
module.exports.default = Redlock
module.exports.Redlock = ForkedRedlock
module.exports.Lock = Lock
module.exports.LockError = ExecutionError
module.exports.ExecutionError = ExecutionError
module.exports.ResourceLockedError = ResourceLockedError

export = Redlock
