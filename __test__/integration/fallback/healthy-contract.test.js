'use strict'

const { describeProviderContract } = require('../../contract/provider-contract')
const { connectRedlock, FallbackLock } = require('../../helpers/quorlock')
const { useCluster } = require('../../../testbed/cluster')

const cluster = useCluster(3)

describeProviderContract('a FallbackLock whose nodes vote', {
  async open(t, options) {
    const subject = await connectRedlock(t, cluster.urls, options)
    const locks = new FallbackLock(subject, 'local')
    t.after(() => locks.close({ timeout: 0 }))
    return { locks, subject }
  },
})
