'use strict'

// A VM snapshot is restored several times, as happens with serverless instances and sandboxes, so all clones generate
// the same random numbers. The tests imitate this with processes that get identical random bytes from the system.
// Cases from other projects: firecracker-microvm/firecracker#2370

const { before, describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { startCluster } = require('./fault')
const { Contenders } = require('../helpers/contenders')
const { startProxies, getUrls } = require('../../testbed/cluster')
const { getShimPath, getShimSkipReason } = require('../helpers/shim')
const { sleep } = require('../../testbed/wait')
const { SIDE_BY_SIDE } = require('../helpers/suite')
const { PATIENT } = require('../helpers/timeouts')

describe('processes are cloned from one VM snapshot', {
  ...SIDE_BY_SIDE,
  skip: getShimSkipReason('same-random'),
}, () => {
  // The compiler blocks the event loop, so it has to finish before any proxy starts.
  let env
  before(() => {
    env = { LD_PRELOAD: getShimPath('same-random') }
  })

  for (const fencing of [false, true]) {
    const how = fencing ? 'with fencing tokens' : 'without fencing tokens'

    test(`clones of a VM snapshot with identical random numbers still exclude each other and never share a lock ID, ${how}`, async (t) => {
      const nodes = await startProxies(t, await startCluster(t))
      const contenders = await Contenders.start(t, getUrls(nodes), { count: 3, env, options: { ...PATIENT, fencing } })
      await contenders.waitForProgress('at first')
      // A restored VM finds its connections closed. Let them get older than a second first, because a connection that
      // ends sooner counts as a failure of the server.
      await sleep(1100)
      for (const node of nodes) node.reset()
      await contenders.waitForProgress('over new connections')
      const { holds, faults } = await contenders.end()
      assert.deepEqual(faults, [])
      const holderOf = new Map()
      for (const { id, holder } of holds) {
        assert.equal(holderOf.get(id) ?? holder, holder, `two copies have had a lock with the id ${id}`)
        holderOf.set(id, holder)
      }
    })
  }
})
