// The injection tokens. They are strings, so that all copies of this package in one application have the same ones.

import { wrongType, wrongValue } from '../options/checks'

export const DEFAULT_NAME = 'default'

/** Provides the Redlock with that name. */
export const getRedlockToken = (name = DEFAULT_NAME) => `Redlock_${name}`

export const optionsToken = (name) => `RedlockOptions_${name}`

export const factoryToken = (name) => `RedlockOptionsFactory_${name}`

export const lifecycleToken = (name) => `RedlockLifecycle_${name}`

export function checkName(name) {
  if (typeof name !== 'string') throw wrongType('name', 'be a string', name)
  if (name === '') throw wrongValue('name', 'not be empty', name)
}
