'use strict'

// How long a Postgres call for several keys keeps some of them while it waits for another.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { WaitPlan } = require('../../dist/postgres/waits')

for (const [waitedMs, turnMs] of [
  [10, 100],
  [1000, 2000],
  [60_000, 3000],
]) {
  test(`after a wait of ${waitedMs} ms for one key, the turn for both lasts for ${turnMs} ms`, () => {
    const plan = new WaitPlan(['book', 'pen'], null)
    plan.onRefusal('book', true, 1000)
    plan.endStep('pen', 1000 + waitedMs)

    const { firstMs, laterMs } = plan.getWait(Infinity)
    assert.deepEqual([firstMs, laterMs], [turnMs, turnMs])
  })
}
