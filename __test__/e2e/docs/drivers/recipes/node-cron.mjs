import assert from 'node:assert/strict'

export default {
  'digest.mjs': async ({ scheduleDigest }) => {
    let runs = 0
    const [punctual, late] = [scheduleDigest(() => runs++), scheduleDigest(() => runs++)]

    await punctual.execute()
    await late.execute()
    assert.equal(runs, 1)
  },
}
