import { Inject } from '@nestjs/common'
import { Redlock } from '../redlock'
import { watchForSelfDeadlock } from './self-deadlock'
import { getRedlockToken } from './tokens'
import { warnInTransaction } from './transactions'

/** Nest gives no options if a module has the class among its own providers. */
const AMONG_PROVIDERS =
  'RedlockService needs options. In NestJS, RedlockModule provides it: import RedlockModule.forRoot({ nodes }) once, and take ' +
  'RedlockService out of `providers`'

/** The default instance. As a class of its own, Nest can inject it by its type. */
export class RedlockService extends Redlock {
  constructor(...given) {
    if (given.length === 0) throw new TypeError(AMONG_PROVIDERS)
    super(...given)
  }

  withLock(key, ttl, fn, options) {
    if (endsWithFunction(options)) warnInTransaction(key)
    const call = { redlock: this, key, options, where: 'withLock()' }
    return watchForSelfDeadlock(call, fn, (watched) => super.withLock(key, ttl, watched, options))
  }

  tryWithLock(key, ttl, fn, options) {
    if (endsWithFunction(options)) warnInTransaction(key)
    const call = { redlock: this, key, options, where: 'tryWithLock()' }
    return watchForSelfDeadlock(call, fn, (watched) => super.tryWithLock(key, ttl, watched, options))
  }
}

const endsWithFunction = (options) => options?.deferRelease === undefined && options?.holdForTtl !== true

/** Decorates constructor parameters and properties. */
export const InjectRedlock = (name) => Inject(getRedlockToken(name))
