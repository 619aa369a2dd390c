'use strict'

// The contract tests over imitations of managed services. As on a real one, they cannot reach past the endpoint.

const { after, before } = require('node:test')
const { contract } = require('../../contract/contract')
const { setDefaultOptions } = require('../../helpers/quorlock')
const { SERVICES, startService } = require('./services')

/** These services restrict the most commands. The others only take the shorter test in services.test.js. */
const STRICTEST = [
  'ElastiCache Serverless',
  'Azure Managed Redis, Enterprise policy',
  'Memorystore for Redis',
  'Redis Cloud, RESP2',
  'Upstash',
]

for (const name of STRICTEST) {
  contract(name, () => {
    const backend = { count: 1, hasServers: false, servers: [], all: async () => [], getLockIds: async () => [] }
    const cleanups = []

    before(async () => {
      const { url, keyPrefix } = await startService({ after: (cleanup) => cleanups.push(cleanup) }, SERVICES[name])
      Object.assign(backend, { nodes: url, keyPrefix })
      setDefaultOptions({ keyPrefix })
    })
    after(() => Promise.all(cleanups.map((cleanup) => cleanup())))
    return backend
  })
}
