'use strict'

// The simulator shows in virtual time that an engine stops polling once an ACL has been repaired. This test adds the
// connection, which has to repeat its subscription, and so takes real seconds.

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { addDocumentedUser } = require('../contract/settings')
const { startCluster } = require('../faults/fault')
const { AS_OTHER_PROCESS, connectAllNodes, waitForWaiters } = require('../helpers/quorlock')
const { SIDE_BY_SIDE } = require('../helpers/suite')
const { waitFor } = require('../../testbed/wait')

describe('after the ACL has been repaired', SIDE_BY_SIDE, () => {
  for (const [fault, repair] of [
    ['resetchannels', '&:quorlock:*'],
    ['-zadd', '+zadd'],
  ]) {
    test(`a process that has started with ${fault} subscribes, and its waiters use the queue`, async (t) => {
      const cluster = await startCluster(t)
      const nodes = await addDocumentedUser(cluster)
      const holder = await connectAllNodes(t, cluster.urls, AS_OTHER_PROCESS)
      const lock = await holder.acquire('lock:book', 20_000, { renew: true })

      await cluster.all('ACL', 'SETUSER', 'app', fault)
      const redlock = await connectAllNodes(t, nodes)
      const waiting = redlock.withLock('lock:book', 20_000, () => 'sold', { wait: Infinity })
      await waitFor(async () => (await cluster.all('ACL', 'LOG')).flat().length > 0)
      await cluster.all('ACL', 'SETUSER', 'app', repair)

      const isSubscribed = (clients) => / sub=1 .* user=app /.test(clients)
      await waitFor(async () => (await cluster.all('CLIENT', 'LIST')).every(isSubscribed), { deadline: 120_000 })
      await waitFor(
        () =>
          waitForWaiters(cluster.servers).then(
            () => true,
            () => false,
          ),
        { deadline: 120_000 },
      )
      await lock.release()
      assert.equal(await waiting, 'sold')
    })
  }
})
