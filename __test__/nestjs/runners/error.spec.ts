import { WithLock } from 'quorlock/nestjs'
import { OrdersService } from './orders.service'

test('a @WithLock method without a Redlock explains how to disable locking, even if another test file has disabled it', async () => {
  expect(WithLock.enabled).toBe(true)
  await expect(new OrdersService().place('o1')).rejects.toThrow('switch the locks off with `WithLock.enabled = false`')
})
