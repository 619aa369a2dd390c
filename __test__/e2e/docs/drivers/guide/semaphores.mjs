import assert from 'node:assert/strict'
import { createRequire } from 'node:module'
import { setTimeout as sleep } from 'node:timers/promises'

const { getStateAfter } = createRequire(import.meta.url)('../../../../../testbed/wait')

const times = (length, call) => Promise.all(Array.from({ length }, call))

/** Asserts that no more than `limit` calls have started in each window. A slow machine only makes them later. */
function assertRate(starts, limit, windowMs) {
  for (const [i, start] of starts.entries()) assert.ok(start >= Math.floor(i / limit) * windowMs * 0.9, `${starts}`)
}

export default {
  'pdf.service.ts': async ({ PdfService }, { startApp, require }) => {
    const app = await startApp({ providers: [PdfService] })
    const redlock = app.get(require('quorlock/nestjs').RedlockService)

    const others = await times(3, () => redlock.acquire('lock:pdf', 60_000, { limit: 3 }))
    const rendered = app.get(PdfService).render('7')
    assert.equal(await getStateAfter(300, rendered), 'pending', 'it waits while all permits are taken')

    // Only a call with a limit of at least three can take the last permit.
    await others.find(({ permit }) => permit === 2).release()
    assert.equal(await rendered, 'invoice-7.pdf')
    await Promise.all(others.map((lock) => lock.release()))
  },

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
