// Locks live by real time, whatever a test does to the timers. Each wait here would never end by a fake timer.

import { FallbackLock, Redlock } from 'quorlock'

const settings = JSON.parse(process.env.QUORLOCK_TEST_OPTIONS ?? '{}')

// `enableGlobally` of Jest, and a setup file of Vitest, have switched them on before the package was loaded.
const kinds: [string, object | undefined][] = [['default fake timers', undefined]]
if (process.env.QUORLOCK_TEST_RUNNER === 'vitest') {
  const toFake = ['setTimeout', 'setInterval', 'setImmediate', 'Date', 'performance', 'hrtime', 'queueMicrotask']
  kinds.push(['all fake timers', { toFake }])
} else {
  kinds.push(['legacy fake timers', { legacyFakeTimers: true }])
}

afterEach(() => {
  jest.useRealTimers()
})

for (const [kind, options] of kinds) {
  test(`locking on Redis, waiting and closing all work while the test runner uses ${kind}`, async () => {
    jest.useFakeTimers(options)
    const redlock = new Redlock(settings)
    expect(await redlock.withLock('section', 5000, () => 'ran')).toBe('ran')
    // The key is new, because an earlier test may have closed before its release reached the servers.
    const held = `held:${process.pid}:${kind}`
    await redlock.acquire(held, 60_000)
    await expect(redlock.acquire(held, 5000, { wait: 50 })).rejects.toThrow('held by')
    expect(jest.getTimerCount()).toBe(0)
    await redlock.close({ timeout: 50 }) // waits so long for what is held
  })

  test(`in-memory locking and closing work while the test runner uses ${kind}`, async () => {
    jest.useFakeTimers(options)
    const redlock = new Redlock({ nodes: `memory:${kind}` })
    for (let i = 0; i < 100; i += 1) await redlock.withLock('section', 1000, () => {})
    await redlock.acquire('held', 60_000)
    await redlock.close({ timeout: 50 })
  })

  test(`the 'local' fallback grants locks while the test runner uses ${kind}`, async () => {
    jest.useFakeTimers(options)
    const redlock = new FallbackLock(new Redlock({ nodes: 'redis://127.0.0.1:1' }), 'local')
    expect(await redlock.withLock('section', 1000, (lock) => lock.degraded)).toBe(true)
    await redlock.acquire('held', 60_000)
    await redlock.close({ timeout: 50 })
  })
}
