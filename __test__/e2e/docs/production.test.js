'use strict'

// Follows docs/operations/production.md and maintenance.md on real servers, and then checks that the next restart or
// failover goes well.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { test } = require('node:test')
const { connectRedlock, uniqueKey } = require('../../helpers/quorlock')
const { RedisServer } = require('../../../testbed/redis-server')
const { GROUP, startSentinels } = require('../../helpers/topologies')
const { waitFor } = require('../../../testbed/wait')

const readPage = (name) =>
  fs.readFileSync(path.join(__dirname, '../../../docs/operations', name), 'utf8').replaceAll(/\s+/g, ' ')

/** The words of a command that the page on maintenance shows as code. */
function commandOf(pattern) {
  const found = readPage('maintenance.md').match(new RegExp(`\`(?:redis-cli )?(${pattern}[^\`]*)\``))
  assert.ok(found, `the page has no command ${pattern}`)
  return found[1].replaceAll("'", '').split(' ')
}

test('a server keeps its data through a restart after appendonly is enabled as the production guide describes', async (t) => {
  const server = await RedisServer.start({ args: ['--save', '3600 1'] })
  t.after(() => server.stop())
  await server.command('SET', 'order', 'paid')
  for (const setting of ['maxmemory-policy noeviction', 'appendonly yes'])
    assert.equal(await server.command('CONFIG', 'SET', ...setting.split(' ')), 'OK')
  const isWritten = async () =>
    /aof_rewrite_in_progress:0\r\naof_rewrite_scheduled:0/.test(await server.command('INFO', 'persistence'))
  await waitFor(isWritten, { deadline: 60_000 })
  await server.kill()
  await server.launch({ args: ['--appendonly', 'yes'] })
  assert.equal(await server.command('GET', 'order'), 'paid')
})

test("replication and failover still work after the default user's password is changed as the maintenance guide describes", async (t) => {
  const options = { password: 'old', args: ['--masterauth', 'old'] }
  const servers = await startSentinels(t, options, { config: `sentinel auth-pass ${GROUP} old` })
  const { primary, replica, sentinels, hosts } = servers
  const given = { password: 'old' }
  const redlock = await connectRedlock(t, [{ sentinels: hosts, group: GROUP, password: () => given.password }])
  const onAll = (of, words) => Promise.all(of.map((server) => server.command(...words)))
  const ofDefault = (pattern) => commandOf(pattern).map((word) => (word === 'quorlock' ? 'default' : word))

  await onAll([primary, replica], ofDefault("ACL SETUSER quorlock '>"))
  given.password = 'new'
  await onAll([primary, replica], commandOf('CONFIG SET masterauth'))
  await onAll(sentinels, commandOf('SENTINEL SET mymaster auth-pass'))
  await onAll([primary, replica], ofDefault("ACL SETUSER quorlock '<"))

  // The network fails for a moment, so all have to log in again.
  for (const type of ['replica', 'pubsub', 'normal']) await onAll([primary, replica], ['CLIENT', 'KILL', 'TYPE', type])
  const isLinked = async () => /master_link_status:up/.test(await replica.command('INFO', 'replication'))
  await waitFor(isLinked, { deadline: 60_000, what: 'the replica follows its primary' })
  await servers.speedUpFailureDetection()
  await primary.kill()
  const lock = await redlock.acquire(uniqueKey(), 5000, { wait: 120_000 })
  assert.equal(await lock.release(), 'released')
})
