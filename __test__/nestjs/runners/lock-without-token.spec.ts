import { TestRedlock } from 'quorlock/testing'

test('a lock without a fencing token can be compared, and printed in the report of a failed comparison', async () => {
  const redlock = new TestRedlock()
  const reusable = redlock.createLock('other', { ttl: 5000 })
  await reusable.tryAcquire()

  for (const lock of [await redlock.acquire('key', 5000), reusable]) {
    expect({ lock }).toEqual({ lock })
    expect({ lock }).toStrictEqual({ lock })
    expect({ lock }).toMatchObject({ lock })
    expect(lock).toMatchObject({ isHeld: true })
    expect(() => expect(lock).toEqual({ isHeld: 'never' })).toThrow('never')
    expect(() => expect(lock).toMatchObject({ isHeld: 'never' })).toThrow('never')
  }
  await redlock.close()
})
