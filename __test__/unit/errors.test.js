'use strict'

// Cases from other projects: axios/axios#2602

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { decodeVotes } = require('../../dist/errors/votes')

const errors = { ...require('../../dist/errors/classes'), ...require('../../dist/errors/messages') }
const { LockError, LockLostError, isLockError } = errors

test('isLockError() is false for values that are not quorlock errors, even if they have the same code', () => {
  for (const other of [undefined, null, 'ERR_LOCK_LOST', {}, new Error('x'), { code: 'ERR_LOCK_LOST' }, () => {}]) {
    assert.ok(!isLockError(other) && !(other instanceof LockError) && !(other instanceof LockLostError))
  }
})

test("instanceof distinguishes a user's subclass of LockLostError from LockLostError itself", () => {
  class Mine extends LockLostError {}
  const mine = new Mine('text')
  assert.ok(mine instanceof Mine && mine instanceof LockLostError && mine instanceof LockError)
  assert.ok(!(new LockLostError('text') instanceof Mine))
  assert.equal(mine.code, 'ERR_LOCK_LOST')
})

test('the `result` property of a LockLostError is not enumerable, so that loggers do not print it', () => {
  const error = new LockLostError('text', { key: 'a', result: { card: 4111n } })
  assert.equal(error.result.card, 4111n)
  assert.equal(JSON.parse(JSON.stringify(error)).key, 'a')
  assert.ok(!Object.keys(error).includes('result'))
})

test('error.votes does not reveal the value of a Redis key unless quorlock wrote that value', () => {
  const texts = [
    'a customer record',
    'e'.repeat(32),
    `${'e'.repeat(32)} `,
    `${'e'.repeat(32)} Jane Doe`,
    `x${'e'.repeat(32)}`,
  ]
  for (const holder of texts) {
    assert.deepEqual(decodeVotes([{ node: 0, vote: 1, holder }], ['n0']), [{ node: 'n0', vote: 'refused' }])
  }
})

/** The error of a call for which the engine reports the holder that the first vote names. */
function contended(votes, memory, isOwn) {
  const holder = votes.find((vote) => vote.holder !== undefined)
  return errors.contendedError('k', { attempts: 1, votes, holder, isOwn }, 3, memory)
}

const [granted, refused, faulted] = ['granted', 'refused', 'faulted'].map((vote) => ({ node: 'n0', vote }))

test('isContention() is true only for errors that say that another caller is in the way', () => {
  const held = { attempts: 1, votes: [refused, refused] }
  for (const [error, expected] of [
    [errors.contendedError('k', held, 3), true],
    [errors.contendedError('k', { ...held, foreign: true }, 3), false],
    [errors.undecidedError('k', { attempts: 1, votes: [granted, refused, faulted] }, false), false],
    [new errors.LockContendedError('held, says a provider of the user', { key: 'k' }), true],
    [errors.lostBeforeUseError('k', 1), false],
    [errors.alreadyAcquiredError('k', 'holds it already'), false],
    [new errors.QuorumUnavailableError('no quorum', { key: 'k' }), false],
  ]) {
    assert.equal(errors.isContention(error), expected, error.message)
  }
})

const inTheFuture = `${'f'.repeat(32)} orders@pod-7f9c:17`
const sharing = decodeVotes(
  ['orders@pod-7f9c:17 ', 'stock@pod-2a11:9 ', ''].map((process, node) => {
    return { node, vote: 1, holder: `${String(node + 7).repeat(32)} ${process}shared` }
  }),
  ['n0', 'n1', 'n2'],
)

test('decodeVotes() marks a refusal with shared: true if the lock on that node is a shared lock', () => {
  assert.deepEqual(sharing[1], {
    node: 'n1',
    vote: 'refused',
    holder: '8'.repeat(32),
    heldBy: 'stock@pod-2a11:9',
    shared: true,
  })
  assert.deepEqual(sharing[2], { node: 'n2', vote: 'refused', holder: '9'.repeat(32), shared: true })
})

test('the error for a key under a shared lock names the processes that share it', () => {
  const text = (isOwn) => contended(sharing, undefined, isOwn).detail
  const by = 'could not lock "k": shared by orders@pod-7f9c:17 on 3 of 3 nodes after 1 attempt'
  const votes = ' (n0 refused; n1 refused, shared by stock@pod-2a11:9; n2 refused, shared by 99999999)'
  assert.equal(text(), by + votes)
  assert.equal(text(true), `${by}. This process is one of the holders${votes}`)
})

const inMemory = decodeVotes([{ node: 0, vote: 1, holder: 'e'.repeat(32) }], ['memory'], true)
const heldInMemory = (advice) =>
  `could not lock "k": held by another caller on 1 of 3 nodes after 1 attempt. ${advice} (memory refused, held by eeeeeeee)`

const restarted = decodeVotes(
  [0, 1].map((node) => ({ node, vote: 2, code: 'QUARANTINED', message: 'restarted' })),
  ['n0', 'n1'],
)

for (const [title, error, text] of [
  [
    'the error for a missing quorum says how many nodes can vote and when to try again',
    errors.unavailableError('k', { attempts: 2, retryAfter: 500, votes: restarted }, 3, 2),
    'could not lock "k": too few nodes are available after 2 attempts: 1 of 3 can vote, and the quorum is 2. ' +
      'Try again in 500 ms (n0 failed: QUARANTINED restarted; n1 failed: QUARANTINED restarted)',
  ],
  [
    'the error for a missing quorum explains that more votes are needed while nodes are quarantined',
    errors.unavailableError('k', { attempts: 1, hasYoungVoters: true, votes: [faulted] }, 3, 2),
    'could not lock "k": too few nodes are available after 1 attempt: 2 of 3 can vote, and the quorum is 2. ' +
      'While quarantined nodes vote, a lock needs more than a quorum (n0 failed)',
  ],
  [
    'the error for a contended lock does not count nodes when there is only one',
    errors.contendedError('k', { attempts: 1, votes: [refused] }, 1),
    'could not lock "k": held by another caller after 1 attempt (n0 refused)',
  ],
  [
    'the error for a contended in-memory lock explains how to isolate tests from each other',
    contended(inMemory, ''),
    heldInMemory(
      "All instances on 'memory' in this process share their locks. To isolate tests, use 'memory:<unique name>' or a TestRedlock",
    ),
  ],
  [
    'the error for an in-memory lock that this process holds gives no advice',
    contended(inMemory, '', true),
    'could not lock "k": held by this process on 1 of 3 nodes after 1 attempt (memory refused, held by eeeeeeee)',
  ],
  [
    'the error for a single unavailable node names its address and the cause',
    errors.unavailableError(
      'k',
      { attempts: 7, votes: decodeVotes([{ node: 0, vote: 2, code: 'CONNECT', message: 'refused' }], ['h:6379']) },
      1,
      1,
    ),
    'could not lock "k": Redis at h:6379 is unavailable after 7 attempts: CONNECT refused',
  ],
  [
    'the error for a call that received no votes says that the lock was not granted in time',
    contended([], ''),
    'could not lock "k": the lock was not granted in time after 1 attempt',
  ],
  [
    'the error for a call that no node refused says that the lock was not granted in time',
    errors.notInTimeError('k', { attempts: 1, votes: [granted] }),
    'could not lock "k": the lock was not granted in time after 1 attempt, although no node refused it (n0 granted)',
  ],
  [
    'the error for a contended lock leaves out the age of the lock if its timestamp is in the future',
    contended(decodeVotes([{ node: 0, vote: 1, holder: inTheFuture }], ['n0'])),
    'could not lock "k": held by orders@pod-7f9c:17 on 1 of 3 nodes after 1 attempt (n0 refused)',
  ],
  [
    'an error message shortens long keys and long lists of keys',
    errors.closedError('lock', ['a', 'b', 'x'.repeat(100), 'd', 'e']),
    `could not lock "a", "b", "${'x'.repeat(80)}…" and 2 more: this Redlock is closed or shutting down`,
  ],
]) {
  test(title, () => assert.equal(error.detail, text))
}

test('the message of a lost-lock error lists the answer of each node only if some node did not grant the lock', () => {
  const lost = (votes) => errors.lostError({ key: 'k', reason: 'expired', attempts: 1, votes })
  const text = 'lost the lock "k": it expired because it was not renewed in time'

  assert.equal(lost([granted]).detail, text)
  assert.deepEqual(lost([granted]).votes, [granted])
  assert.equal(lost([granted, { node: 'n1', vote: 'pending' }]).detail, `${text} (n0 granted; n1 pending)`)
})

test('the error for a lock that this process holds adds “(this process)” once, after the name of the holder', () => {
  const votes = [{ node: 'n0', vote: 'refused', holder: 'f'.repeat(32), heldBy: 'orders@pod-7f9c:17' }]
  assert.equal(
    contended(votes, undefined, true).detail,
    `could not lock "k": held by orders@pod-7f9c:17 (this process) on 1 of 3 nodes after 1 attempt (n0 refused)`,
  )
})

const KEY = 'lock:account:4711'
const named = decodeVotes([{ node: 0, vote: 1, holder: inTheFuture, key: KEY }], ['10.0.0.5:6379'])
const failWith = (code) => decodeVotes([{ node: 0, vote: 2, code, message: 'said the server' }], ['10.0.0.5:6379'])
const held = { attempts: 1, votes: named, holder: named[0] }
const down = { attempts: 1, votes: failWith('CONNECT') }
const loss = { key: KEY, reason: 'gone', attempts: 1, votes: named }

/** An error for each cause, made of everything that must not reach a client. */
const revealing = [
  errors.contendedError(KEY, held, 1),
  errors.contendedError(KEY, { ...held, isOwn: true }, 1),
  errors.contendedError(KEY, { ...held, foreign: true }, 1),
  errors.contendedError(KEY, held, 1, undefined, { limit: 2 }),
  errors.contendedError(KEY, { ...held, holder: { ...named[0], inTransit: true } }, 1),
  errors.contendedError(KEY, { ...held, holder: { holder: 'f'.repeat(32), key: KEY } }, 1),
  errors.alreadyAcquiredError(KEY, 'holds it already'),
  errors.selfDeadlockError(errors.contendedError(KEY, held, 1), 'said the server'),
  errors.unavailableError(KEY, down, 1, 1),
  errors.unavailableError(KEY, down, 3, 2),
  errors.unavailableError(KEY, { attempts: 1, votes: failWith('AUTH') }, 1, 1),
  errors.connectTimeoutError(500, down, 1, 1),
  errors.noQuorumVotedError(KEY, down, 500),
  errors.notInTimeError(KEY, down),
  errors.undecidedError(KEY, held, false),
  errors.lostBeforeUseError(KEY, 1),
  errors.noMajorityError([{ name: '10.0.0.5:6379', fault: down.votes[0] }], 1),
  errors.fallbackFailedError(KEY, errors.unavailableError(KEY, down, 1, 1), new Error('said the server')),
  errors.lostError(loss),
  errors.withResult(errors.lostError({ ...loss, reason: 'revoked' }), 7),
  errors.lostBeforeReleaseError(loss, 7),
  errors.extendFailedError(loss),
  errors.lostBeforeTransferError(loss),
  errors.ticketLostError(KEY, held),
  errors.ticketWastedError(KEY, 1),
  errors.transferUnconfirmedError(KEY, down.votes),
  errors.closedError('lock', KEY),
  errors.waitLimitError(KEY),
]

test('the message of a lock error names no key, process, address or text of a server, but its detail and stack do', () => {
  const internals = /4711|pod-7f9c|10\.0\.0\.5|said the server/
  for (const error of revealing) {
    assert.doesNotMatch(String(error), internals)
    assert.match(error.detail, internals)
    assert.ok(error.stack.startsWith(`${error.name}: ${error.detail}\n    at `), error.stack)
  }
})

test('the messages of lock errors tell their causes apart', () => {
  assert.equal(new Set(revealing.map(({ message }) => message)).size, revealing.length)
})

test('the stack of a lock error has its key as it is, even if that looks like a replacement pattern', async () => {
  const error = await errors.rejectWithAsyncStack(() => errors.closedError('lock', "$&$'")).catch((reason) => reason)
  assert.ok(error.stack.startsWith(`RedlockClosedError: could not lock "$&$'": `), error.stack)
})

test("the detail of a lock error that a user's code has created is its message", () => {
  assert.equal(new LockLostError('text').detail, 'text')
})
