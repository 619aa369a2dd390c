'use strict'

// The key format of `sharded: true`, and what the option refuses before anything is sent.

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { Router } = require('../../dist/engine-client/router')
const { openCompletionQueue } = require('../../dist/engine-client/completion-queue')
const { Emitter } = require('../../dist/events/emitter')
const { parseOptions } = require('../../dist/options/settings')
const { PARTITION_TAGS, getPartition, getPartitionPrefix } = require('../../dist/storage/partitions')
const { TestRedlock } = require('../../dist/testing')
const { createRedlock, Redlock } = require('../helpers/quorlock')

describe('the key format, which must never change', () => {
  test('the hash tags are fixed', () => {
    const suffixes = [
      3704, 43691, 48137, 11205, 2998, 2623, 5285, 19755, 3925, 12906, 1566, 20469, 26963, 1589, 23615, 5333,
    ]

    assert.deepEqual(
      PARTITION_TAGS,
      suffixes.map((suffix, index) => `${index}-${suffix}`),
    )
    assert.equal(getPartitionPrefix('shop:', PARTITION_TAGS[0]), 'shop:{0-3704}:')
  })

  test("a key's partition follows from the hash slot of its group, or else of the whole key", () => {
    // The slots are 12,739, 1,236 and 12,182.
    assert.deepEqual(['123456789', 'locks', 'foo'].map(getPartition), [12, 1, 11])
    assert.deepEqual(['a:{locks}:b', '{foo}{locks}'].map(getPartition), [1, 11])
  })

  test("a permit or a tick is in the partition of the user's key", () => {
    for (const key of ['foo', '{foo}:a', 'a{b', 'a:quorlock']) {
      for (const suffix of [':quorlock:permit:3', ':quorlock:tick:1700000000000']) {
        assert.equal(getPartition(key + suffix), getPartition(key), key + suffix)
      }
    }
  })
})

describe('the option sharded', () => {
  test('it refuses nodes that are known not to be one cluster, and a keyPrefix with braces', () => {
    for (const [options, message] of [
      [{ nodes: ['redis://a', 'redis://b'] }, /^nodes must be one Redis Cluster .* 2 nodes/],
      [{ nodes: 'redis+sentinel://a/main' }, /^nodes must be one Redis Cluster .* Sentinels/],
      [{ nodes: { path: '/run/redis.sock' } }, /^nodes must be one Redis Cluster .* socket/],
      [{ nodes: 'redis://a', keyPrefix: '{locks}:' }, /^keyPrefix must have no braces/],
      [{ nodes: 'memory', keyPrefix: 'a{' }, /^keyPrefix must have no braces/],
    ]) {
      assert.throws(() => new Redlock({ ...options, sharded: true }), { code: 'ERR_INVALID_ARG_VALUE', message })
    }
  })

  for (const [name, create] of [
    ['in memory', (t) => createRedlock(t, 'memory', { sharded: true })],
    ['in a TestRedlock', () => new TestRedlock({ sharded: true })],
  ]) {
    test(`keys that are locked together need the same group ${name}, even if they are in one partition`, async (t) => {
      const redlock = create(t)
      const keys = ['foo', 'key:62']
      const refusal = {
        code: 'ERR_INVALID_ARG_VALUE',
        detail: /same \{group\}.* \['\{shop:7\}:cart', .* got .foo. and .key:\d+.$/,
      }
      assert.equal(getPartition(keys[0]), getPartition(keys[1]))

      for (const method of ['acquire', 'tryAcquire']) await assert.rejects(redlock[method](keys, 5000), refusal)
      await assert.rejects(redlock.withLock(keys, 5000, assert.fail), refusal)
      assert.throws(() => redlock.createLock(keys), refusal)
      assert.equal(await redlock.withLock(['{a}:1', 'b:{a}'], 5000, () => 'done'), 'done')
      assert.equal(await redlock.withLock(['old', '{old}:new'], 5000, () => 'done'), 'done')
    })
  }

  test('instances with and without it do not share a local fallback', () => {
    const getScope = (sharded) => parseOptions({ nodes: 'redis://a', sharded }).scope

    assert.notEqual(getScope(true), getScope(false))
  })

  test('if a partition cannot start, the earlier ones are closed', (t) => {
    const { completionQueue } = openCompletionQueue()
    const before = new Set(completionQueue.clients())
    const settings = parseOptions({ nodes: 'redis://127.0.0.1:1', sharded: true })
    const addClient = t.mock.method(completionQueue, 'addClient')
    addClient.mock.mockImplementationOnce(() => assert.fail('no resources'), 5)

    assert.throws(() => new Router(settings, new Emitter()), /no resources/)

    assert.equal(completionQueue.clients().filter((client) => !before.has(client)).length, 0)
  })
})
