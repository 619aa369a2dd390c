// The injection tokens. They are strings, so that all copies of this package in one application have the same ones.

import { invalidArgType, invalidArgValue } from '../errors/arguments'

export const DEFAULT_NAME = 'default'

/** Provides the Redlock with that name. */
export const getRedlockToken = (name = DEFAULT_NAME) => `Redlock_${name}`

export const optionsToken = (name) => `RedlockOptions_${name}`

export const factoryToken = (name) => `RedlockOptionsFactory_${name}`

export const lifecycleToken = (name) => `RedlockLifecycle_${name}`

export function validateInstanceName(name) {
  if (typeof name !== 'string') throw invalidArgType('name', 'be a string', name)
  if (name === '') throw invalidArgValue('name', 'not be empty', name)
}
