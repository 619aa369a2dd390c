// The entry `quorlock/postgres`. Loads neither pg nor the native addon.

export { PostgresLockProvider } from './provider'
