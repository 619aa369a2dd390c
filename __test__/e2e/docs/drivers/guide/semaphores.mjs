import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'

const times = (length, call) => Promise.all(Array.from({ length }, call))

/** Asserts that no more than `limit` calls have started in each window. A slow machine only makes them later. */
function assertRate(starts, limit, windowMs) {
  for (const [i, start] of starts.entries()) assert.ok(start >= Math.floor(i / limit) * windowMs * 0.9, `${starts}`)
}

/** In virtual time, sends a burst of orders, and then one a second for a minute. Resolves with how many have failed. */
async function countFailures({ PartnerService, TestRedlock }, burst, order) {
  const redlock = new TestRedlock()
  const partner = new PartnerService(redlock)
  const send = () => order(partner).catch((error) => error)

  const outcomes = Array.from({ length: burst }, send)
  for (let second = 0; second < 60; second += 1) {
    await redlock.advance(1000)
    outcomes.push(send())
  }
  await redlock.advance(60_000)

  return (await Promise.all(outcomes)).filter((outcome) => outcome instanceof Error).length
}

async function assertNestingFailsInBurst(classes) {
  const fetchToken = (partner) => partner.call(async () => 'token')
  const nested = (partner) => partner.call(() => fetchToken(partner))
  const inSequence = async (partner) => {
    const token = await fetchToken(partner)
    return partner.call(async () => token)
  }

  assert.equal(await countFailures(classes, 4, nested), 0, 'nested calls work while a permit is free')
  assert.ok((await countFailures(classes, 10, nested)) > 60, 'nested calls stay blocked long after a burst')
  assert.equal(await countFailures(classes, 10, inSequence), 0, 'calls in sequence all succeed')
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

  'partner.service.ts': async ({ PartnerService }, { startApp, require }) => {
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

    await assertNestingFailsInBurst({ PartnerService, TestRedlock: require('quorlock/testing').TestRedlock })
  },
}
