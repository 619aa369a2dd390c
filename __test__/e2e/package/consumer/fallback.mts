// Fallbacks as a user configures them. Compiled and then run, on memory nodes and a pool that is no pool of pg.

import assert from 'node:assert/strict'
import { once } from 'node:events'
import { type Fallback, FallbackLock, type Lock, QuorumUnavailableError, Redlock } from 'quorlock'
import { PostgresLockProvider, type PostgresPool } from 'quorlock/postgres'

const unreachablePool: PostgresPool = {
  connect: (done) => done(new Error('nobody is there'), undefined),
  totalCount: 0,
}
const provider = new PostgresLockProvider({ pool: unreachablePool, wait: 0, namespace: 'shop' })

const lock: Promise<Lock> = provider.acquire('key', 1000, { signal: AbortSignal.timeout(9000) })
const refusal: unknown = await lock.catch((error: unknown) => error)
assert.ok(refusal instanceof QuorumUnavailableError)

const redlock = new FallbackLock(new Redlock({ nodes: 'memory:fallback' }), provider)
redlock.on('degraded', ({ degraded, cause }) => console.log(degraded, cause?.message))
const degraded: boolean = await redlock.withLock('key', 1000, (lock: Lock) => lock.degraded)
assert.equal(degraded, false)
const isDegraded: boolean = redlock.stats().degraded
assert.equal(isDegraded, false)
// @ts-expect-error no such word
assert.throws(() => new FallbackLock(new Redlock({ nodes: 'memory' }), 'memory'), TypeError)
// @ts-expect-error a FallbackLock cannot have a fallback of its own
assert.throws(() => new FallbackLock(redlock, 'local'), TypeError)
// @ts-expect-error nor can it be one
assert.throws(() => new FallbackLock(new Redlock({ nodes: 'memory' }), redlock), TypeError)
export const fallbacks: Fallback[] = ['local', provider, new Redlock({ nodes: 'memory' })]
export const injected: Redlock = redlock
export const disposable: AsyncDisposable = injected
export const nextLoss = () => once(injected, 'lost')
await redlock.close()
console.log('fallback: ok')
