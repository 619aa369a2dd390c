// Locks in Postgres beside the published types of pg. Compiled only: no server is here, and nothing of pg.

import type { Client, Pool } from 'pg'
import { FallbackLock, type Lock, type LockProvider, Redlock } from 'quorlock'
import { PostgresLockProvider } from 'quorlock/postgres'

declare const pool: Pool
declare const client: Client

const provider = new PostgresLockProvider({ pool })
export const locks: LockProvider = provider
export const redlock = new FallbackLock(new Redlock({ nodes: 'memory' }), provider)

export const isHeld: Promise<boolean> = provider.withLock('key', 5000, (lock: Lock) => lock.isHeld)
export const taken: Promise<Lock | null> = provider.tryAcquire(['a', 'b'], 5000, { renew: true })
export const limited: Promise<Lock> = provider.acquire('key', 5000, { renew: true, maxHold: 60_000 })
export const done: Promise<void> = provider.withLock('key', 5000, () => {}, { maxHold: 60_000 })

// @ts-expect-error a single connection is no pool
export const wrong = () => new PostgresLockProvider({ pool: client })
