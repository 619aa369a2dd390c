// An ESM user in TypeScript. Compiled and then run, on memory nodes.

import assert from 'node:assert/strict'
import {
  type FencedLock,
  isLockError,
  type Lock,
  LockContendedError,
  LockError,
  LockLostError,
  QuorumUnavailableError,
  Redlock,
  RedlockClosedError,
  type WithLockOptions,
} from 'quorlock'

const redlock = new Redlock({ nodes: 'memory:import', retryCount: 0, keyPrefix: 'consumer:' })
await redlock.connect({ timeout: 1000 })

const length: number = await redlock.withLock('order', 5000, async (lock: Lock) => {
  const signal: AbortSignal = lock.signal
  assert.equal(signal.aborted, false)
  await lock.extend(6000)
  return lock.id.length
})
assert.equal(length, 32)

// with fencing, and only then, a handle has a token
{
  const fenced = new Redlock({ nodes: 'memory', fencing: true })
  const token: number = await fenced.withLock('fenced', 5000, (lock) => lock.fencingToken, { throwIfLost: true })
  assert.ok(token > 0)
  const lock: FencedLock = await fenced.acquire('fenced', 5000)
  assert.ok(lock.fencingToken > token)
  await lock.release()
  // @ts-expect-error without fencing
  const unfenced = redlock.withLock('order', 5000, (plain) => plain.fencingToken)
  await assert.rejects(unfenced, /fencing: true/)
  // what needs no token takes each instance, and what needs one only those that have it
  const instances: Redlock[] = [
    redlock,
    fenced,
    new Redlock({ nodes: 'memory', fencing: Boolean(process.env.FENCING) }),
  ]
  assert.equal(instances.length, 3)
  // @ts-expect-error without fencing
  const wrong: Redlock<true> = redlock
  assert.equal(wrong, redlock)
  const promised: Redlock<true> = new Redlock({ nodes: 'memory', fencing: true })
  assert.ok(promised)
  await fenced.close()
}

// what a function returns without a promise comes back as what it is
const answer: 'yes' = await redlock.withLock('answer', 5000, () => 'yes' as const)
assert.equal(answer, 'yes')

// only a call that may be skipped may give undefined
{
  const options: WithLockOptions = { wait: 100 }
  const always: number = await redlock.withLock('skip', 5000, () => 1, options)
  const perhaps: number | undefined = await redlock.tryWithLock('skip', 5000, () => 1, options)
  // @ts-expect-error others may hold it
  const wrong: number = await redlock.tryWithLock('skip', 5000, () => 1)
  // @ts-expect-error the same, if the type of the result is given
  const alsoWrong: number = await redlock.tryWithLock<number>('skip', 5000, () => 1)
  // a function of the user passes its options on
  const locked = <T,>(fn: () => Promise<T>, given?: WithLockOptions) => redlock.withLock('skip', 5000, fn, given)
  const passedOn: number = await locked(async () => 1, options)
  assert.deepEqual([always, perhaps, wrong, alsoWrong, passedOn], [1, 1, 1, 1, 1])
}

// one acquisition serves a batch of callers: the types of items and results are known, and errors are no results
{
  type Order = { id: number; book: string }
  const warehouse = {
    reserve: async (orders: readonly Order[]) =>
      orders.map(({ id }) => (id > 1 ? new RangeError('sold out') : new Date(0))),
  }
  const keyOf = (order: Order) => `book:${order.book}`
  const reserve = redlock.batch(keyOf, 5000, (orders) => warehouse.reserve(orders), { max: 10 })
  const reserved: Promise<Date>[] = [1, 2].map((id) => reserve({ id, book: 'novel' }, { wait: 1000 }))
  const [first, second] = await Promise.allSettled(reserved)
  assert.equal(first?.status === 'fulfilled' && first.value.getTime(), 0)
  assert.equal(second?.status, 'rejected')

  const token = redlock.batch('token', 5000, async (callers) => callers.map(() => 'token'))
  const one: string = await token()
  const other: string = await token(undefined, { signal: AbortSignal.timeout(60_000) })
  assert.equal(one, other)
  const both = redlock.batch('sum', 5000, (numbers: readonly number[]) => numbers.map(async (number) => number + 1))
  const sum: number = await both(1)
  assert.equal(sum, 2)
}

{
  await using lock = await redlock.acquire(['a', 'b'], 5000, { wait: 100 })
  assert.ok(lock.isHeld && lock.remaining > 0)
  const second: Lock | null = await redlock.tryAcquire('a', 5000)
  assert.equal(second, null)
  const [inspection] = await redlock.inspectLock('a')
  assert.ok(inspection?.isHeld)

  const refusal: unknown = await redlock.acquire('a', 5000, { wait: 0 }).catch((error: unknown) => error)
  assert.ok(refusal instanceof LockContendedError && refusal instanceof LockError && isLockError(refusal))
  assert.ok(!(refusal instanceof QuorumUnavailableError || refusal instanceof LockLostError))
  const code: 'ERR_LOCK_CONTENDED' = refusal.code
  assert.equal(code, 'ERR_LOCK_CONTENDED')

  // The code alone tells the compiler which class an error has.
  const reasonOf = (error: unknown) => (isLockError(error) && error.code === 'ERR_LOCK_LOST' ? error.reason : undefined)
  assert.equal(reasonOf(refusal), undefined)
}
// several calls share a key
{
  const first: Lock = await redlock.acquire('shared', 5000, { shared: true })
  await using other = redlock.createLock('shared', { ttl: 5000, shared: true })
  const second: boolean = await other.tryAcquire()
  const shared: boolean[] = redlock.heldLocks().map((lock) => lock.shared)
  assert.deepEqual([second, shared], [true, [true, true]])
  const [inspection] = await redlock.inspectLock('shared')
  const isShared: boolean | undefined = inspection?.shared
  assert.equal(isShared, true)
  await first.release()
  // @ts-expect-error not a number
  await assert.rejects(redlock.acquire('shared', 5000, { shared: 1 }), TypeError)
}

// `await using` released both keys
const again = await redlock.acquire('a', 5000)
const outcome: 'released' | 'expired' | 'unknown' = await again.release()
assert.equal(outcome, 'released')

redlock.once('lost', ({ key, id, reason }) => assert.fail(`${key} ${id} ${reason}`))
redlock.on('nodeDown', ({ node, error }) => assert.fail(`${node} ${error}`))
const held: number = redlock.stats().held
assert.equal(held, 0)

await redlock.close({ timeout: 1000 })
await assert.rejects(redlock.acquire('a', 5000), RedlockClosedError)
console.log('import: ok')

/** Compiled only. */
export function credentials() {
  const host = 'localhost'
  const sync = { host, password: () => 's3cret', tls: () => ({ ca: 'PEM' }) }
  const later = { host, port: 6380, password: async () => 's3cret', tls: async () => true as const }
  return new Redlock({ nodes: [sync, later] })
}

/** Compiled only: each of these is a mistake that the types catch. */
export async function refused() {
  // @ts-expect-error nodes is required
  new Redlock({})
  // @ts-expect-error its locks would have no token
  const untrue: Redlock<true> = new Redlock({ nodes: 'memory' })
  // @ts-expect-error the same
  const alsoUntrue: Redlock<true> = Redlock.fromEnv()
  // @ts-expect-error the same
  const stillUntrue: Redlock<true> = Redlock.fromEnv(process.env, { keyPrefix: 'a' })
  const fenced: Redlock<true> = Redlock.fromEnv(process.env, { fencing: true })
  // @ts-expect-error an option that does not exist
  new Redlock({ nodes: 'memory', retries: 3 })
  // @ts-expect-error a string is not a ttl
  await redlock.acquire('a', '5000')
  const one = async () => 'reserved'
  // @ts-expect-error one result for each item
  redlock.batch('books', 5000, one)
  // @ts-expect-error a number is no book
  await redlock.batch('books', 5000, (books: readonly string[]) => books)(7)
  // @ts-expect-error if the function could sort the books, callers would get each other's results
  redlock.batch('books', 5000, (books) => books.sort())
  // @ts-expect-error no such event
  redlock.on('error', () => {})
  // @ts-expect-error the generated binding is private
  await import('quorlock/native/binding')
  return [untrue, alsoUntrue, stillUntrue, fenced]
}
