'use strict'

// The sort of listLocks(), which must not block the event loop.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { SLICE_LENGTH, sortInSlices } = require('../../dist/admin/slices')
const { countPerTurn } = require('../helpers/turns')

const byRank = (a, b) => a.rank - b.rank

/** Items in no order, some of which have the same rank. */
const createItems = (length) => Array.from({ length }, (_, index) => ({ index, rank: (index * 7919) % 1009 }))

test('sortInSlices() has the same result as toSorted()', async () => {
  for (const length of [0, 1, SLICE_LENGTH, SLICE_LENGTH + 1, 3 * SLICE_LENGTH + 1]) {
    const items = createItems(length)
    assert.deepEqual(await sortInSlices(items, byRank), items.toSorted(byRank))
  }
})

test('sortInSlices() compares no more items in one turn if the list is longer', async (t) => {
  const work = countPerTurn(t)
  await sortInSlices(createItems(40 * SLICE_LENGTH), work.counting(byRank))

  const comparisonsPerSlice = SLICE_LENGTH * Math.log2(SLICE_LENGTH)
  assert.ok(work.most > 0 && work.most <= comparisonsPerSlice, `${work.most} comparisons in one turn`)
})
