'use strict'

const { describeProviderContract } = require('../../contract/provider-contract')
const { FallbackLock, Redlock } = require('../../helpers/quorlock')
const { getUnreachableUrls } = require('./unreachable-nodes')

/** Instances share their local locks if they have the same nodes. */
const urls = getUnreachableUrls()

describeProviderContract("a FallbackLock that has fallen back to 'local'", {
  isDegraded: true,
  async open(t) {
    const subject = new Redlock({ nodes: await urls })
    const locks = new FallbackLock(subject, 'local')
    t.after(() => locks.close({ timeout: 0 }))
    return { locks, subject }
  },
})
