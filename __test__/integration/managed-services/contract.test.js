'use strict'

// The contract tests over the imitation of each managed service. As on a real one, they cannot reach past the endpoint.

const { after, before } = require('node:test')
const { contract } = require('../../contract/contract')
const { setDefaultOptions } = require('../../helpers/quorlock')
const { SERVICES, startService } = require('./services')

for (const [name, service] of Object.entries(SERVICES)) {
  contract(name, () => {
    const backend = { count: 1, hasServers: false, servers: [], all: async () => [], getLockIds: async () => [] }
    const cleanups = []

    before(async () => {
      const { url, keyPrefix } = await startService({ after: (cleanup) => cleanups.push(cleanup) }, service)
      Object.assign(backend, { nodes: url, keyPrefix })
      setDefaultOptions({ keyPrefix })
    })
    after(() => Promise.all(cleanups.map((cleanup) => cleanup())))
    return backend
  })
}
