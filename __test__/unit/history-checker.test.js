'use strict'

// The history checker finds each kind of fault in what the recorder writes, and reports no false ones.

const fs = require('node:fs')
const { test } = require('node:test')
const assert = require('node:assert/strict')
const { checkHistory, readHistory } = require('../helpers/history-checker')
const { Recorder, createHistoryDir } = require('../helpers/history-recorder')

/** One event: `at` and `until` in microseconds. */
const event = (at, what, hold, until = at, more = {}) => ({
  ...{ at, what, holder: `process ${hold}`, hold, key: 'key', id: `id ${hold}`, until, ...more },
})

const findFaultKinds = (events) => checkHistory(events).faults.map(({ kind }) => kind)

const first = event(10, 'granted', 1, 100)
/** Three locks with these tokens, one after the other. */
const sequentialGrants = (...tokens) => tokens.map((token, i) => event(i * 100, 'granted', i, i * 100 + 50, { token }))
const lostAt = (at, reason) => event(at, 'lost', 1, at, { reason })
const FINDINGS = {
  overlap: 'an overlap',
  revival: 'a fault',
  disorder: 'tokens out of order',
  double: 'a duplicate token',
}

for (const [what, events, ...expected] of [
  [
    'a second lock begins after the release of the first',
    [first, event(50, 'releasing', 1, 100), event(51, 'granted', 2, 151)],
  ],
  ['a second lock begins exactly when the first expires', [first, event(100, 'granted', 2, 200)]],
  ['a second lock begins before the first expires', [first, event(99, 'granted', 2, 200)], 'overlap'],
  [
    'a second lock begins while the first is still valid after a renewal',
    [first, event(90, 'held', 1, 300), event(200, 'granted', 2, 300)],
    'overlap',
  ],
  [
    'two shared locks are held at the same time',
    [event(10, 'granted', 1, 100, { shared: true }), event(20, 'granted', 2, 50, { shared: true })],
  ],
  [
    'a shared lock begins before an exclusive one expires',
    [first, event(50, 'granted', 2, 60, { shared: true })],
    'overlap',
  ],
  ['two simultaneous locks have different keys', [first, event(20, 'granted', 2, 100, { key: 'other' })]],
  [
    'two simultaneous locks have one of several keys in common',
    [first, event(20, 'granted', 2, 100, { key: ['other', 'key'] })],
    'overlap',
  ],
  [
    'a lock that was lost early was last seen held before the next one began',
    [first, event(20, 'held', 1, 100), event(21, 'granted', 2, 141), lostAt(40)],
  ],
  [
    'a lock that was lost early was still seen held after the next one began',
    [first, event(19, 'granted', 2, 141), event(20, 'held', 1, 100), lostAt(40)],
    'overlap',
  ],
  [
    'a second lock begins early because the keys of the first were deleted',
    [first, event(50, 'granted', 2, 99), lostAt(200, 'gone')],
  ],
  [
    'a second lock begins during the validity of one that is later reported as expired',
    [first, event(50, 'granted', 2, 99), lostAt(200, 'expired')],
    'overlap',
  ],
  ['a lost lock becomes valid again', [first, lostAt(100), event(101, 'held', 1, 200)], 'revival'],
  ['fencing tokens keep increasing', sequentialGrants(1, 2, 9)],
  ['a fencing token is smaller than an earlier one', sequentialGrants(1, 3, 2, 4), 'disorder'],
  ['two locks have the same fencing token', sequentialGrants(1, 2, 2), 'double'],
]) {
  test(`the history checker reports ${FINDINGS[expected[0]] ?? 'no fault'} when ${what}`, () =>
    assert.deepEqual(findFaultKinds(events), expected))
}

test('the history checker merges the files of all recorders in time order, and ignores a half-written line', (t) => {
  const folder = createHistoryDir(t)
  const [one, other] = [new Recorder(folder, 'one'), new Recorder(folder, 'other')]
  const controller = new AbortController()
  const lock = (permit) => ({ key: 'key', id: 'f'.repeat(32), remaining: 5000, permit })
  const lost = { ...lock(0), signal: controller.signal }
  one.granted(lost)
  other.granted(lock(1))
  lost.remaining = 0
  controller.abort(Object.assign(new Error('lost'), { reason: 'gone' }))
  fs.appendFileSync(one.path, '{"at":') // as after a kill during the write
  const events = readHistory(folder)
  assert.deepEqual(
    events.map(({ what, holder, reason }) => [what, holder, reason]),
    [
      ['granted', 'one', undefined],
      ['granted', 'other', undefined],
      ['lost', 'one', 'gone'],
    ],
  )
  assert.deepEqual(findFaultKinds(events), [], 'each permit of a key has one holder')
  other.granted(lock(1))
  assert.deepEqual(findFaultKinds(readHistory(folder)), ['overlap'])
  for (const recorder of [one, other]) recorder.close()
})

test('the history checker finds an overlap between two recorders that have the same name', (t) => {
  const folder = createHistoryDir(t)
  for (const id of ['first', 'second']) {
    const recorder = new Recorder(folder, 'waiter 0')
    recorder.granted({ key: 'key', id, remaining: 3_600_000 })
    recorder.close()
  }
  assert.deepEqual(findFaultKinds(readHistory(folder)), ['overlap'])
})

test('the history checker refuses a history in which one hold is granted twice, instead of forgetting the first', () => {
  assert.throws(() => checkHistory([first, event(20, 'granted', 1, 100)]), /^Error: granted twice/)
})
