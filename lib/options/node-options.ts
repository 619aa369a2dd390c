// The names of the options that a node can have.

import type { NodeOptions } from '../types'

export const ADDRESS_OPTIONS = ['host', 'port', 'path', 'sentinels', 'cluster'] as const
export const SENTINEL_OPTIONS = ['group', 'sentinelUsername', 'sentinelPassword', 'sentinelTLS'] as const

export const NODE_OPTIONS: readonly (keyof NodeOptions)[] = [
  'url',
  ...ADDRESS_OPTIONS,
  'family',
  'username',
  'password',
  'db',
  'tls',
  'natMap',
  'name',
  ...SENTINEL_OPTIONS,
]
