'use strict'

// `unlock` ends the lock that the operator means and no other, and does not guess which one that is.

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { useCluster } = require('../../../testbed/cluster')
const { waitFor, withTimeout } = require('../../../testbed/wait')
const { waitUntilFree } = require('../../faults/fault')
const { connectAllNodes, uniqueKey } = require('../../helpers/quorlock')
const { quorlock, runForJson } = require('./command')
const { hasScript, QUORLOCK, runInTerminal } = require('./terminal')

const TTL = 60_000

describe('the lock that quorlock unlock chooses', () => {
  const cluster = useCluster(3)
  const run = (...words) => quorlock(cluster.urls, ...words)
  const unlock = (...words) => run('unlock', ...words, '--yes')
  const assertRevoked = (lock) => assert.rejects(lock.extend(), { reason: /^(gone|revoked)$/ })
  const assertHeld = (...locks) => Promise.all(locks.map((lock) => lock.extend()))

  /** A quorum is enough for a lock, so this also waits for the last node. */
  async function acquire(redlock, key, options) {
    const lock = await redlock.acquire(key, TTL, options)
    for (const name of [key].flat()) {
      const isEverywhere = ({ id, nodeCount }) => id === lock.id && nodeCount === 3
      await waitFor(async () => (await redlock.listLocks(name)).some(isEverywhere))
    }
    return lock
  }

  /** Resolves with a key and all its permits, in order. */
  async function fillSemaphore(t, limit) {
    const [key, redlock] = [uniqueKey(), await connectAllNodes(t, cluster.urls)]
    const locks = []
    while (locks.length < limit) locks.push(await acquire(redlock, key, { limit }))
    return { key, locks: locks.sort((a, b) => a.permit - b.permit) }
  }

  /** Runs `unlock --id` up to its prompt, calls `meanwhile`, and then confirms. */
  async function confirmAfter(t, { key, id }, meanwhile) {
    const terminal = runInTerminal(t, cluster.urls, `${QUORLOCK} unlock ${key} --id ${id}`)
    await waitFor(() => terminal.shown.includes('to confirm: '))
    const result = await meanwhile()
    terminal.type(`${key}\n`)
    const [code] = await withTimeout(60_000, terminal.closed, 'the command')
    return { code, shown: terminal.shown, result }
  }

  test('unlock --id ends the lock with that id, and spares the next holder when it is repeated', async (t) => {
    const [key, redlock] = [uniqueKey(), await connectAllNodes(t, cluster.urls)]
    const stuck = await acquire(redlock, key)

    assert.equal((await unlock(key, '--id', stuck.id)).code, 0)
    await assertRevoked(stuck)

    const whileRevoked = await unlock(key, '--id', stuck.id)
    assert.equal(whileRevoked.code, 1)
    assert.match(whileRevoked.stdout, /^No lock on this key has that id, so nothing was changed\..*\nforce-released /s)

    await cluster.all('DEL', key) // stands for its expiry
    const whileFree = await unlock(key, '--id', stuck.id)
    assert.equal(whileFree.code, 1)
    assert.match(whileFree.stdout, /^No lock on this key has that id, .*\nThe key is free\./)

    const healthy = await acquire(redlock, key)
    const whileHeld = await unlock(key, '--id', stuck.id)
    assert.equal(whileHeld.code, 1)
    assert.ok(whileHeld.stdout.includes(healthy.id), whileHeld.stdout)
    await assertHeld(healthy)
  })

  test('unlock --id spares a holder that arrives during the prompt', { skip: !hasScript }, async (t) => {
    const [key, redlock] = [uniqueKey(), await connectAllNodes(t, cluster.urls)]
    const first = await acquire(redlock, key)

    const { code, shown, result } = await confirmAfter(t, first, async () => {
      await first.release()
      await waitUntilFree(cluster, key)
      return acquire(redlock, key)
    })

    assert.equal(code, 1)
    assert.match(shown, /Too late/)
    await assertHeld(result)
  })

  test('unlock --id finds the permit of a semaphore, unless --permit names another', async (t) => {
    const { key, locks } = await fillSemaphore(t, 3)

    assert.equal((await unlock(key, '--id', locks[2].id, '--permit', '1')).code, 1)
    await assertHeld(...locks)

    const { code, permit } = await runForJson(cluster.urls, 'unlock', key, '--id', locks[2].id, '--yes')
    assert.deepEqual({ code, permit }, { code: 0, permit: 2 })
    await assertRevoked(locks[2])
    await assertHeld(locks[0], locks[1])

    assert.match((await unlock(key, '--id', locks[0].id)).stdout, /^Permit 0: Held by /)
    await assertRevoked(locks[0])
    await assertHeld(locks[1])
  })

  test('unlock --id ends a reader only if no other reader would lose the key with it', async (t) => {
    const [key, redlock] = [uniqueKey(), await connectAllNodes(t, cluster.urls, { fencing: false })]
    const stuck = await acquire(redlock, key, { shared: true })
    const healthy = await acquire(redlock, key, { shared: true })

    const { code, stdout } = await unlock(key, '--id', stuck.id)
    assert.equal(code, 1)
    assert.match(stdout, /shares the key with 1 other.*leave out --id/s)
    await assertHeld(stuck, healthy)

    await healthy.release()
    await waitFor(async () => (await cluster.all('ZCARD', `${key}:quorlock:shared`)).every((count) => count === 1))
    assert.equal((await unlock(key, '--id', healthy.id)).code, 1)
    assert.equal((await unlock(key, '--id', stuck.id)).code, 0)
    await assertRevoked(stuck)
  })

  for (const leaves of [false, true]) {
    test(`unlock --id spares a reader that ${leaves ? 'replaces' : 'joins'} the chosen one during the prompt`, {
      skip: !hasScript,
    }, async (t) => {
      const [key, redlock] = [uniqueKey(), await connectAllNodes(t, cluster.urls, { fencing: false })]
      const first = await acquire(redlock, key, { shared: true })

      const { code, shown, result } = await confirmAfter(t, first, async () => {
        const second = await acquire(redlock, key, { shared: true })
        if (leaves) await first.release()
        return second
      })

      assert.equal(code, 1)
      assert.match(shown, /Too late/)
      await assertHeld(result)
    })
  }

  test('unlock --id ends a lock on several keys through any one of them', async (t) => {
    const keys = [uniqueKey(), uniqueKey()]
    const lock = await acquire(await connectAllNodes(t, cluster.urls), keys)

    assert.equal((await unlock(keys[1], '--id', lock.id)).code, 0)
    await assertRevoked(lock)
  })

  test("unlock --id does not confirm a guess at another program's value", async () => {
    const [key, token] = [uniqueKey(), '5f4dcc3b5aa765d61d8327deb882cf99']
    await cluster.all('SET', key, token, 'PX', TTL)

    const { code, stdout } = await unlock(key, '--id', token)

    assert.equal(code, 1)
    assert.doesNotMatch(stdout, /5f4dcc3b/)
    assert.deepEqual(await cluster.all('GET', key), [token, token, token])
  })

  test('unlock refuses a malformed --id or --permit before it connects, and does not print it', async () => {
    const ids = ['', '019b5b2c', 'S3cret', `${'a'.repeat(32)}\r`, 'f'.repeat(32)]
    for (const [option, value] of [...ids.map((id) => ['--id', id]), ['--permit', ''], ['--permit', ' ']]) {
      const { code, stderr } = await quorlock([], 'unlock', 'a', option, value)
      assert.equal(code, 64)
      assert.match(stderr, new RegExp(`^quorlock: ${option} must be `))
      assert.doesNotMatch(stderr, /S3cret/)
    }
  })

  test('list and inspect show the whole id beside each permit, and inspect beside each reader', async (t) => {
    const { key, locks } = await fillSemaphore(t, 2)
    const [listed, inspected] = [(await run('list', key)).stdout, (await run('inspect', key)).stdout]
    for (const { permit, id } of locks) {
      assert.match(listed, new RegExp(`^${key}${permit === 0 ? '  ' : ` \\(permit ${permit}\\)`}.* ${id}$`, 'm'))
      assert.match(inspected, new RegExp(`^permit ${permit}: HELD by [^]*?left\\n  id ${id}$`, 'm'))
    }

    const [sharedKey, redlock] = [uniqueKey(), await connectAllNodes(t, cluster.urls, { fencing: false })]
    const readers = []
    while (readers.length < 2) {
      readers.push(await acquire(redlock, sharedKey, { shared: true }))
      const { stdout } = await run('inspect', sharedKey)
      for (const { id } of readers) assert.match(stdout, new RegExp(` ${id}$`, 'm'))
    }
  })

  test('unlock on a semaphore changes nothing without --id or --permit, and lists the holders', async (t) => {
    const { key, locks } = await fillSemaphore(t, 4)

    const { code, stdout } = await unlock(key)

    assert.equal(code, 1)
    assert.match(stdout, /^This key is a semaphore, so nothing was changed\. Choose a holder with --id or --permit\./)
    for (const { permit, id } of locks) assert.match(stdout, new RegExp(`^${permit} +\\S+@\\S+ .* ${id}$`, 'm'))
    await assertHeld(...locks)
  })

  test('unlock does not call a semaphore free because the chosen permit is', async (t) => {
    const { key, locks } = await fillSemaphore(t, 2)

    const { code, stdout } = await unlock(key, '--permit', '5')

    assert.equal(code, 1)
    assert.match(stdout, /^Permit 5 is free, so nothing was changed\./)
    for (const { id } of locks) assert.ok(stdout.includes(id), stdout)
  })
})
