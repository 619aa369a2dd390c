import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'

const times = (length, call) => Promise.all(Array.from({ length }, call))

/** Asserts that no more than `limit` calls have started in each window. A slow machine only makes them later. */
function assertRate(starts, limit, windowMs) {
  for (const [i, start] of starts.entries()) assert.ok(start >= Math.floor(i / limit) * windowMs * 0.9, `${starts}`)
}

export default {
  'accounts.mjs': async ({ withAccount }) => {
    const inUse = []
    await times(3, () =>
      withAccount(async (account) => {
        inUse.push(account)
        while (inUse.length < 3) await sleep(5)
      }),
    )
    assert.deepEqual(inUse.sort(), ['one', 'three', 'two'])
  },

  'throttle.mjs': async ({ throttle }) => {
    const began = performance.now()
    const starts = []
    await times(12, () => throttle(() => starts.push(performance.now() - began)))
    assertRate(starts, 5, 1000)
  },

  'partner.service.ts': async ({ PartnerService }, { startApp }) => {
    const partner = (await startApp({ providers: [PartnerService] })).get(PartnerService)
    const began = performance.now()
    const starts = []
    let running = 0

    await times(25, () =>
      partner.call(async () => {
        starts.push(performance.now() - began)
        running += 1
        assert.ok(running <= 5)
        await sleep(20)
        running -= 1
      }),
    )
    assertRate(starts, 20, 1500)
  },
}
