// The entry point `quorlock/postgres`, which provides locks in Postgres. Importing it loads neither pg nor the native
// addon.

export { PostgresLockProvider } from './provider'
export type { PostgresAcquireOptions, PostgresLockOptions, PostgresPool, PostgresWithLockOptions } from './types'
