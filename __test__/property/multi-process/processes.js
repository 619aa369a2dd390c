'use strict'

// Several processes that use the same locks over three nodes, and change the same values in one store.

const path = require('node:path')
const assert = require('node:assert/strict')
const { checkHistory, readHistory } = require('../../helpers/history-checker')
const { Child } = require('../../../testbed/child')
const { Cluster } = require('../../../testbed/cluster')
const { createHistoryDir } = require('../../helpers/history-recorder')
const { RedisServer } = require('../../../testbed/redis-server')
const { withTimeout } = require('../../../testbed/wait')

/**
 * Starts the servers and `count` processes of a fixture. The processes wait for `start()`.
 *
 * @param {object} settings of the fixture
 * @param {object} [nodeOptions] of the three nodes
 */
async function startProcesses(t, fixture, count, settings, nodeOptions) {
  const cluster = await Cluster.start(3, nodeOptions)
  const store = await RedisServer.start()
  t.after(() => Promise.all([cluster.stop(), store.stop()]))
  const folder = createHistoryDir(t)
  const script = path.join(__dirname, 'fixtures', fixture)
  const children = Array.from({ length: count }, (_, name) => {
    const all = { ...settings, name, port: store.port, folder, nodes: cluster.urls }
    return new Child(script, { args: [JSON.stringify(all)], execArgv: ['--disable-warning=QUORLOCK_TTL'] })
  })
  t.after(() => Promise.all(children.map((child) => child.stop())))
  await Promise.all(children.map((child) => child.message((message) => message === 'ready', 60_000)))
  return {
    cluster,
    store,
    children,
    start() {
      for (const child of children) child.send('go')
    },
    /** Waits until all processes have ended without an error. Resolves with all locks that they had, and their faults. */
    async end() {
      const ends = await withTimeout(240_000, Promise.all(children.map((child) => child.ended)), 'all processes')
      for (const { code, stderr } of ends) {
        assert.equal(stderr, '')
        assert.equal(code, 0)
      }
      return checkHistory(readHistory(folder))
    },
  }
}

module.exports = { startProcesses }
