// Instances that stay reachable after they have been closed, for `jest --detectOpenHandles`.

import { Test, type TestingModule } from '@nestjs/testing'
import { Redlock } from 'quorlock'
import { RedlockModule, RedlockService } from 'quorlock/nestjs'

const redlock = new Redlock({ nodes: 'memory' })
const count = redlock.batch(
  (id: number) => `lock:${id}`,
  60_000,
  (ids) => ids,
)
let app: TestingModule

afterAll(async () => {
  await redlock.close()
  await app.close()
})

test('an instance at the top of the file locks', async () => {
  expect(await redlock.withLock('top', 60_000, (lock) => lock.isHeld)).toBe(true)
  expect(await count(7)).toBe(7)
})

test('the instance of a module locks', async () => {
  app = await Test.createTestingModule({ imports: [RedlockModule.forRoot({ nodes: 'memory' })] }).compile()
  await app.init()
  expect(await app.get(RedlockService).withLock('module', 60_000, (lock) => lock.isHeld)).toBe(true)
})
