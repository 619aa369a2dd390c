'use strict'

const { loadPeer } = require('../../testbed/peers')
const { Redlock } = require('../..')
const { PATIENT } = require('./timeouts')

/**
 * Tries `node` (options or a URL) with both clients. `ioredis` is a boolean, and `quorlock` is true or an error
 * message.
 */
async function tryBothClients(node) {
  const { Redis } = loadPeer('ioredis')
  const options = { connectTimeout: PATIENT.connectTimeout, retryStrategy: null }
  const client = typeof node === 'string' ? new Redis(node, options) : new Redis({ ...node, ...options })
  client.on('error', () => {})
  const ioredis = await client.set('probe', 1).then(Boolean, () => false)
  client.disconnect()
  try {
    const redlock = new Redlock({ nodes: [node], ...PATIENT, restartGuard: false })
    const locks = redlock.withLock(`trust:${Math.random()}`, 10_000, () => true, { wait: 0 })
    return { ioredis, quorlock: await locks.finally(() => redlock.close()) }
  } catch (error) {
    return { ioredis, quorlock: error.detail ?? error.message }
  }
}

module.exports = { tryBothClients }
