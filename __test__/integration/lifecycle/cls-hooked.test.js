'use strict'

// batch() beside cls-hooked, in which typeorm-transactional and Sequelize keep their transactions. Its hooks apply to the
// whole process and cannot be removed, so these tests have a file of their own.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { setImmediate: nextTurn } = require('node:timers/promises')
const { createRedlock, uniqueKey } = require('../../helpers/quorlock')
const { loadTool } = require('../../../testbed/peers')

const namespace = loadTool('cls-hooked').createNamespace('test')
const getUser = () => namespace.get('user')

function runAs(user, work) {
  return namespace.runAndReturn(() => {
    namespace.set('user', user)
    return work()
  })
}

function createBatch(t, fn) {
  return createRedlock(t, 'memory').batch(uniqueKey(), 60_000, fn)
}

const functions = {
  'a synchronous function': (items) => items.map(getUser),
  'an async function': async (items) => {
    await nextTurn()
    return items.map(getUser)
  },
}

for (const [kind, fn] of Object.entries(functions)) {
  test(`${kind} of batch() sees the cls-hooked context of none of its callers, and they keep theirs`, async (t) => {
    const call = createBatch(t, fn)
    const callAs = (user) => runAs(user, async () => assert.deepEqual([await call(), getUser()], [undefined, user]))

    await Promise.all(['Ann', 'Bob'].map(callAs))
    await callAs('Cy')
  })

  test(`${kind} of batch() runs in the cls-hooked context in which batch() was called`, async (t) => {
    const call = runAs('the service', () => createBatch(t, fn))
    for (const user of ['Ann', 'Bob']) assert.equal(await runAs(user, call), 'the service')
  })
}

test('batch() does not keep a context that runPromise() has leaked to an earlier batch', async (t) => {
  const call = createBatch(t, (items) => items.map(getUser))
  const callAsAnn = () => {
    namespace.set('user', 'Ann')
    return call()
  }

  // The test awaits this promise before the leak begins, so it does not inherit the context itself.
  await new Promise((resolve) => setImmediate(() => resolve(namespace.runPromise(callAsAnn))))
  assert.equal(await call(), undefined)
})
