import { TestRedlock } from 'quorlock/testing'

test('fails with a lock error', async () => {
  const redlock = new TestRedlock()
  await redlock.acquire('lock:report', 5000)
  await redlock.acquire('lock:report', 5000, { wait: 0 })
})
