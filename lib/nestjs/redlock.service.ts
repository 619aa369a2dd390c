// The two ways to inject a Redlock: by the class RedlockService, or by its name with @InjectRedlock().

import { Inject } from '@nestjs/common'
import { Redlock } from '../redlock'
import { sharedState } from './shared-state'
import { getRedlockToken } from './tokens'

/** If a module lists the class among its own providers, Nest calls the constructor without arguments. */
const LISTED_AS_PROVIDER_MESSAGE =
  'RedlockService needs options. In NestJS, RedlockModule provides it: import RedlockModule.forRoot({ nodes }) once, and take ' +
  'RedlockService out of `providers`'

/**
 * The default {@link Redlock} of the application, as a class that Nest can inject by its type. If the module has the
 * option `fencing`, declare it as `RedlockService<true>`, so that its locks have a `fencingToken`.
 *
 * As with every instance in a process that has loaded `quorlock/nestjs`, {@link currentLock} works in the callbacks of
 * `withLock`, `tryWithLock`, `runAsLeader` and `batch`. If one of these calls waits for a lock that its own caller
 * holds, the log says so after a second (`QUORLOCK_REENTRANT`), and the call's error has `reentrant: true`.
 *
 * @example
 * In a provider or a controller:
 * ```ts
 * constructor(private readonly redlock: RedlockService) {}
 * ```
 */
export class RedlockService<out Fencing extends boolean = boolean> extends Redlock<Fencing> {
  /** @internal */
  constructor(...args: ConstructorParameters<typeof Redlock<Fencing>>) {
    const argumentCount: number = args.length
    if (argumentCount === 0) throw new TypeError(LISTED_AS_PROVIDER_MESSAGE)

    super(...args)
  }
}

sharedState.serviceClasses.add(RedlockService)

/**
 * Injects the {@link Redlock} with this name into a constructor parameter or a property.
 *
 * @param name The name that was passed to `RedlockModule`, or `'default'` if you omit it.
 * @example
 * In a provider or a controller:
 * ```ts
 * constructor(@InjectRedlock('reports') private readonly redlock: Redlock) {}
 * ```
 */
export function InjectRedlock(name?: string): PropertyDecorator & ParameterDecorator {
  return Inject(getRedlockToken(name))
}
