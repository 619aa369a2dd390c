// As programs use redlock 5 and @sesamecare-oss/redlock.

import { Cluster, Redis } from 'ioredis'
import Redlock, { ExecutionError, Redlock as Fork, type Lock, ResourceLockedError, type Settings } from 'redlock'

const settings: Partial<Settings> = { retryCount: -1, automaticExtensionThreshold: 500 }
const redlock = new Redlock([new Redis(), new Cluster([])], settings)
redlock.on('error', (error: unknown) => {
  if (!(error instanceof ResourceLockedError)) console.error(error)
})

export async function run(keys: string[]): Promise<string> {
  let lock: Lock = await redlock.acquire(keys, 1000, { retryCount: 0 })
  lock = await lock.extend(1000)
  lock = await redlock.extend(lock, 1000, settings)
  await redlock.release(lock, settings)
  await lock.release()
  return redlock.using(keys, 1000, settings, async (signal) => {
    if (signal.aborted) throw signal.error
    return 'done'
  })
}

export async function votes(error: unknown): Promise<number> {
  if (!(error instanceof ExecutionError)) return 0
  const stats = await Promise.all(error.attempts)
  return stats.length
}

export const fork = new Fork([new Redis()], { db: 1 }).using(['a'], 1000, async (_signal, { lock }) => lock.value)

// A test double needs only the public members.
export const createDouble = (members: Pick<Lock, keyof Lock>): Lock => members
export const createRedlockDouble = (members: Pick<Redlock, keyof Redlock>): Redlock => members
