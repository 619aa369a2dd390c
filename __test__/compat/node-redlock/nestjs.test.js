'use strict'

// quorlock-redlock in a process that has loaded `quorlock/nestjs`.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { currentLock } = require('../../../dist/nestjs')
const { useCluster } = require('../../../testbed/cluster')
const { connectIoredis } = require('../../helpers/peers')
const { createRedlock, uniqueKey } = require('../../helpers/quorlock')
const { classOf, requireRedlock } = require('./project')

const cluster = useCluster(1)

test("using() does not hide the application's own lock from currentLock()", async (t) => {
  const Redlock = classOf(requireRedlock())
  const replacement = new Redlock(await connectIoredis(t, cluster.ports))

  await createRedlock(t, 'memory').withLock(uniqueKey(), 60_000, (outer) =>
    replacement.using([uniqueKey()], 60_000, async () => assert.equal(currentLock(), outer)),
  )
})
