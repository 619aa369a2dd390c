// The names of Redlock instances, and the injection tokens that are derived from them. The tokens are strings rather
// than symbols, so that all copies of this package in one application agree on them.

import { invalidArgType, invalidArgValue } from '../errors/arguments'

export const DEFAULT_NAME = 'default'

/**
 * Returns the injection token of the {@link Redlock} with this name. To override the default instance in a test, use
 * {@link RedlockService} as the token.
 *
 * @param name The name that was passed to `RedlockModule`, or `'default'` if you omit it.
 * @example
 * ```ts
 * const reportLocks = app.get<Redlock>(getRedlockToken('reports'))
 * ```
 */
export function getRedlockToken(name: string = DEFAULT_NAME): string {
  return `Redlock_${name}`
}

export const getOptionsToken = (name: string): string => `RedlockOptions_${name}`

export const getOptionsFactoryToken = (name: string): string => `RedlockOptionsFactory_${name}`

export const getLifecycleToken = (name: string): string => `RedlockLifecycle_${name}`

export function validateInstanceName(name: unknown, option = 'name'): asserts name is string {
  if (typeof name !== 'string') throw invalidArgType(option, 'be a string', name)
  if (name === '') throw invalidArgValue(option, 'not be empty', name)
}
