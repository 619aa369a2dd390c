// Locks in Postgres live by real time too. This is no `.spec` file, because it needs a server.

import { Pool } from 'pg'
import { PostgresLockProvider } from 'quorlock/postgres'

test('fake timers neither end nor stall a lock in Postgres', async () => {
  jest.useFakeTimers({ doNotFake: ['nextTick'] } as object) // Vitest leaves it alone anyway
  const pool = new Pool({ connectionString: process.env.QUORLOCK_TEST_POSTGRES })
  const locks = new PostgresLockProvider({ pool, answerTimeout: 20_000 })

  const acquiring = locks.acquire('held', 60_000)
  jest.advanceTimersByTime(3_600_000)
  const lock = await acquiring
  const extending = lock.extend()
  jest.advanceTimersByTime(3_600_000)
  await extending

  await expect(locks.acquire('held', 5000, { wait: 50 })).rejects.toThrow('hold it')
  expect(await lock.release()).toBe('released')
  await locks.close()
  await pool.end()
})
