'use strict'

// A quantity has one name and one type, whichever method or command reports it.

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { useCluster } = require('../../../testbed/cluster')
const { waitFor } = require('../../../testbed/wait')
const { connectAllNodes, uniqueKey } = require('../../helpers/quorlock')
const { runForJson } = require('./command')

/** The fields that describe a lock. Before you add one, check that its quantity has no name here yet. */
const LOCK_FIELDS = {
  heldBy: 'string',
  heldFor: 'number',
  holder: 'string',
  id: 'string',
  isHeld: 'boolean',
  key: 'string',
  node: 'string',
  nodeCount: 'number',
  permit: 'number',
  remaining: 'number',
  shared: 'boolean',
  sharedBy: 'object',
  type: 'string',
  value: 'string',
  vote: 'string',
  waiting: 'number',
}

describe('the fields of status objects', () => {
  const cluster = useCluster(3)

  for (const shared of [false, true]) {
    test(`heldLocks(), listLocks(), inspectLock(), errors and the command line describe ${shared ? 'a shared' : 'an exclusive'} lock with consistent field names and types`, async (t) => {
      const key = uniqueKey()
      const redlock = await connectAllNodes(t, cluster.urls, { fencing: false })
      const other = await connectAllNodes(t, cluster.urls, { fencing: false, keyPrefix: key.slice(0, 1) })
      await redlock.acquire(key, 60_000, { shared })
      await waitFor(async () => (await redlock.listLocks(key))[0].nodeCount === 3)

      const { votes } = await other.acquire(key.slice(1), 60_000, { wait: 0 }).catch((error) => error)
      const reports = {
        'heldLocks()': redlock.heldLocks()[0],
        'listLocks()': (await redlock.listLocks(key))[0],
        'inspectLock()': (await redlock.inspectLock(key))[0],
        'list --json': (await runForJson(cluster.urls, 'list', key)).locks[0],
        'inspect --json': (await runForJson(cluster.urls, 'inspect', key)).permits[0],
        votes: votes.find(({ holder }) => holder !== undefined),
      }

      for (const [source, report] of Object.entries(reports)) {
        assert.equal(report.shared, shared, `shared in ${source}`)
        for (const [name, value] of Object.entries(report)) {
          assert.equal(typeof value, LOCK_FIELDS[name], `${name} in ${source}`)
        }
      }

      for (const [name, value] of Object.entries(redlock.stats())) {
        if (name in LOCK_FIELDS) assert.equal(typeof value, LOCK_FIELDS[name], `${name} in stats()`)
      }
    })
  }
})
