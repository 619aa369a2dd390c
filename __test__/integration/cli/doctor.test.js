'use strict'

// `quorlock doctor` explains why locks are not granted, and finds processes whose settings break mutual exclusion.
// __test__/e2e/docs/operations.test.js compares whole screens.
// Cases from other projects: redis/redis#6258, redis/go-redis#3027, OptimalBits/bull#540,
// redis/docker-library-redis#319, multica-ai/multica#4627, monitoring-plugins/monitoring-plugins#2258

const assert = require('node:assert/strict')
const { readFileSync } = require('node:fs')
const { join } = require('node:path')
const { after, before, describe, test } = require('node:test')
const { startCluster } = require('../../faults/fault')
const { getClockSkipReason } = require('../../helpers/clock-shim')
const { startServersWithClocks } = require('../../helpers/clocked-servers')
const { useCluster } = require('../../../testbed/cluster')
const { makeCertificates } = require('../../helpers/pem')
const { TcpProxy } = require('../../../testbed/proxy')
const { connectAllNodes, connectRedlock, enableRestartGuard, uniqueKey } = require('../../helpers/quorlock')
const { RedisServer, hasTls, isBeforeRedis7 } = require('../../../testbed/redis-server')
const { RespClient } = require('../../../testbed/resp')
const { GROUP, startSentinels, startSharded } = require('../../helpers/topologies')
const { waitFor } = require('../../../testbed/wait')
const { runForJson, quorlock, startProcess } = require('./command')

enableRestartGuard()

const textsOf = (warnings) => warnings.map(({ text }) => text).join('\n')

describe('quorlock doctor', { concurrency: 2 }, () => {
  const skipsTls = !process.env.CI && !hasTls()
  let files
  // Making certificates blocks the event loop, so it must not happen while a test runs a proxy.
  before(() => {
    if (!skipsTls) files = makeCertificates()
  })
  after(() => files?.remove())

  test('doctor exits with 1, and prints the error, when one of three nodes is down', async (t) => {
    const { urls, servers } = await startCluster(t)
    await servers[0].stop()
    const { code, stdout } = await quorlock(urls, 'doctor')
    assert.equal(code, 1, stdout)
    assert.match(
      stdout,
      /^Locks are granted by 2 of 3 nodes, and the quorum is 2\.\n.* CONNECT connect to .*: Connection\s+refused/m,
    )
  })

  test('doctor reports that no locks are granted when the servers are out of memory', async (t) => {
    const { urls, servers } = await startCluster(t)
    for (const server of servers) await server.command('CONFIG', 'SET', 'maxmemory', '1')
    const { code, stdout } = await quorlock(urls, 'doctor')
    assert.equal(code, 2, stdout)
    assert.match(stdout, /^NO LOCKS from here: 0 of 3[\s\S]*refuses locks: OOM[\s\S]*REFUSING/)
    for (const server of servers) await server.command('CONFIG', 'SET', 'maxmemory', '100mb')
    assert.equal((await runForJson(urls, 'doctor')).code, 0)
  })

  test('doctor reports servers as refusing, and not as down, when they have too many clients or another password', async (t) => {
    const { urls, servers } = await startCluster(t)
    await Promise.all(servers.map((server) => server.command('CONFIG', 'SET', 'maxclients', 1)))
    const full = await quorlock(urls, 'doctor')
    assert.match(full.stdout, /^NO LOCKS from here: [\s\S]*max\s+number\s+of\s+clients/)
    assert.equal(full.stdout.match(/ REFUSING /g)?.length, 3, full.stdout)
    await Promise.all(servers.map((server) => server.command('CONFIG', 'SET', 'maxclients', 100)))
    await Promise.all(servers.map((server) => server.command('CONFIG', 'SET', 'requirepass', 'new')))
    const { code, stdout } = await quorlock(
      urls.map((url) => url.replace('//', '//:old@')),
      'doctor',
    )
    assert.equal(code, 2, stdout)
    assert.match(stdout, /^NO LOCKS from here: [\s\S]* AUTH /)
    assert.equal(stdout.match(/ REFUSING /g)?.length, 3, stdout)
  })

  test('doctor names the one server that rejects the password', async (t) => {
    const { urls, servers, ports } = await startCluster(t)
    await servers[1].command('CONFIG', 'SET', 'requirepass', 'new')
    const { stdout } = await quorlock(urls, 'doctor')
    assert.ok(stdout.includes(`\n  127.0.0.1:${ports[1]}  AUTH `), stdout)
    // A name may lead to the server of somebody else.
    const named = await quorlock([`redis://localhost:${ports[1]}`], 'doctor')
    assert.match(named.stdout, / AUTH 127\.0\.0\.1:\d+: NOAUTH /)
  })

  test('doctor exits with 2 when an ACL forbids a command that locks need', async (t) => {
    const { urls, servers } = await startCluster(t)
    for (const server of servers.slice(1)) await server.command('ACL', 'SETUSER', 'default', '-eval')
    const { code, stdout } = await quorlock(urls, 'doctor')
    assert.equal(code, 2, stdout)
    // Without a quorum, nothing shows that the remaining server is new, so it is quarantined.
    assert.match(stdout, /^NO LOCKS from here: 0 of 3 [\s\S]* NOPERM /)
  })

  test("doctor prints the server's error when it cannot save its data, or when a script blocks it", async (t) => {
    const { urls, servers } = await startCluster(t, 2)
    await servers[0].failSnapshot()
    await servers[1].command('CONFIG', 'SET', 'lua-time-limit', 1)
    const client = await RespClient.connect({ path: servers[1].socket })
    t.after(() => client.close())
    const script = client.command('EVAL', 'while true do end', 0).catch(({ message }) => message)
    await waitFor(() =>
      servers[1].command('GET', 'key').then(
        () => false,
        ({ message }) => message.startsWith('BUSY'),
      ),
    )
    const { code, nodes } = await runForJson(urls, 'doctor')
    assert.equal(code, 2)
    assert.match(nodes[0].problem, /MISCONF /)
    assert.match(nodes[1].problem, /SCRIPT KILL/)
    await servers[0].healSnapshot()
    await servers[1].command('SCRIPT', 'KILL')
    assert.match(await script, /killed/i)
  })

  test('doctor names the primary of a node that is a replica', async (t) => {
    const { urls, servers, ports } = await startCluster(t, 2)
    await servers[0].command('REPLICAOF', '127.0.0.1', ports[1])
    const { stdout } = await quorlock([urls[0]], 'doctor')
    assert.ok(stdout.includes(`is a replica of 127.0.0.1:${ports[1]}: `), stdout)
    assert.match(stdout, / REPLICA /)
  })

  test('doctor says that the problem may be local to its own machine when it can reach no server', async () => {
    const { code, stdout } = await quorlock(['redis://127.0.0.1:1', 'redis://127.0.0.1:2'], 'doctor')
    assert.equal(code, 2)
    assert.match(stdout, /^NO LOCKS from here: /)
    assert.match(stdout, / DOWN /)
  })

  test("doctor reports the client's warning about an eviction policy as a note", async (t) => {
    const { urls, servers } = await startCluster(t, 1)
    const [server] = servers
    await server.command('CONFIG', 'SET', 'maxmemory-policy', 'volatile-lru')
    await server.command('CONFIG', 'SET', 'maxmemory', '1gb')
    const { code, warnings, notes } = await runForJson(urls, 'doctor')
    assert.deepEqual([code, warnings], [0, []])
    assert.match(textsOf(notes), /^the server evicts keys when it is full \(maxmemory-policy volatile-lru\)/)

    await server.command('CONFIG', 'SET', 'maxmemory-policy', 'noeviction')
    assert.deepEqual((await runForJson(urls, 'doctor')).notes, [])
  })

  test('doctor omits the count of client processes, without a warning, for servers that forbid CLIENT or CLIENT SETNAME', async (t) => {
    const { urls, servers } = await startCluster(t, 2)
    await servers[1].command('ACL', 'SETUSER', 'default', isBeforeRedis7() ? '-client' : '-client|setname')
    const server = await RedisServer.start({ args: ['--rename-command', 'CLIENT', ''] })
    t.after(() => server.stop())
    const nodes = [...urls, server.url]
    await connectAllNodes(t, nodes)
    const { warnings, nodes: found } = await runForJson(nodes, 'doctor')
    assert.doesNotMatch(textsOf(warnings), /processes/)
    assert.deepEqual(
      found.map(({ processes }) => processes?.length),
      [1, undefined, undefined],
    )
    assert.match((await quorlock(nodes, 'doctor')).stdout, / -\n/)
  })

  test('doctor does not print "No service is connected" while the server has an unnamed connection', async (t) => {
    const { urls, servers } = await startCluster(t, 1)
    const firstLine = async () => (await quorlock(urls, 'doctor')).stdout.split('\n')[0]
    await servers[0].command('CLIENT', 'SETNAME', '')
    assert.equal(await firstLine(), 'Locks are granted.')
    await servers[0].command('CLIENT', 'SETNAME', 'test')
    assert.equal(await firstLine(), 'Locks are granted. No service is connected.')
  })

  test('doctor counts a server only once, and warns, when two host names lead to it', async (t) => {
    const { urls } = await startCluster(t, 2)
    const nodes = [...urls, urls[0].replace('127.0.0.1', 'localhost')]
    const { code, stdout } = await quorlock(nodes, 'doctor')
    assert.equal(code, 1, stdout)
    assert.match(stdout, /^Locks are granted by 2 of 3 nodes[\s\S]* is the same server as node 1[\s\S]* DUPLICATE /)
  })

  test('doctor warns about a server that takes more than 250 ms, which is too slow for short TTLs', async (t) => {
    const { ports } = await startCluster(t, 1)
    const proxy = await TcpProxy.start(ports[0])
    t.after(() => proxy.stop())
    proxy.toClient.delay(260)
    const { code, stdout } = await quorlock([proxy.url], 'doctor')
    assert.match(stdout, /takes .* to reply\. Its vote only counts within a quarter/)
    assert.equal(code, 1)
  })

  test('doctor says that locks are granted if each reply to its test lock takes 600 ms', async (t) => {
    const { ports } = await startCluster(t, 1)
    const proxy = await TcpProxy.start(ports[0])
    t.after(() => proxy.stop())

    // Only the test lock is delayed, so that a slow machine does not also run into the timeout of the handshake.
    let delayedCount = 0
    proxy.toServer.corrupt((request) => {
      const isTestLock = /:quorlock:probe:[0-9a-f]{16}/.test(request)
      if (isTestLock) delayedCount += 1
      proxy.toClient.delay(isTestLock ? 600 : 0)
      return request
    })

    const { stdout } = await quorlock([proxy.url], 'doctor')
    assert.match(stdout, /^Locks are granted/)
    assert.ok(delayedCount > 0)
  })

  test('doctor does not take two restarted servers for new ones while the third is down', async (t) => {
    const { urls, servers } = await startCluster(t)
    const redlock = await connectAllNodes(t, urls)
    await servers[2].stop()
    await Promise.all(servers.slice(0, 2).map((server) => server.restart()))

    await waitFor(async () => (await quorlock(urls, 'doctor')).code === 2)
    assert.ok(redlock.stats().nodes.every(({ state }) => state !== 'up'))
  })

  test('doctor and a client agree on the remaining quarantine after two of three nodes have restarted', async (t) => {
    const { urls, servers } = await startCluster(t)
    const redlock = await connectAllNodes(t, urls, { fencing: true })
    // Servers that start within ten seconds of each other would grant all locks.
    await servers[0].waitForUptime(13)
    await Promise.all(servers.slice(1).map((server) => server.restart()))
    await waitFor(() =>
      redlock
        .stats()
        .nodes.slice(1)
        .every(({ state }) => state === 'quarantined'),
    )
    const { nodes } = await runForJson(urls, 'doctor')
    for (const { state, votesIn } of nodes.slice(1)) assert.equal(state, 'quarantined', String(votesIn))
    const timeLeft = async () =>
      Math.min(...(await runForJson(urls, 'doctor')).nodes.slice(1).map(({ votesIn }) => votesIn))
    const before = await timeLeft()
    const { retryAfter } = await redlock.acquire('lock:a', 60_000, { wait: 0 }).catch((error) => error)
    const after = await timeLeft()
    // Uptimes are in whole seconds.
    const isBetween = after - 2500 < retryAfter && retryAfter < before + 2500
    assert.ok(isBetween, `doctor says ${before} ms, then ${after} ms, and the client ${retryAfter} ms`)
  })

  test('of two restarted servers, doctor reports only the one whose quarantine has not ended yet as quarantined', {
    skip: getClockSkipReason(),
  }, async (t) => {
    const { cluster, clocks } = await startServersWithClocks(t)
    const { urls, servers } = cluster
    await (await connectAllNodes(t, urls)).close()
    for (const server of servers.slice(0, 2)) await server.restart()
    clocks[0].step(100_000)
    await connectRedlock(t, urls)
    const { nodes } = await runForJson(urls, 'doctor')
    assert.deepEqual(
      nodes.map(({ state }) => state),
      ['up', 'quarantined', 'up'],
    )
  })

  test("doctor does not report a restarted server as quarantined if all clients use restartGuard: 'reclaim'", async (t) => {
    const { urls, servers } = await startCluster(t)
    await connectAllNodes(t, urls, { maxTtl: 86_400_000, restartGuard: 'reclaim' })
    await servers[0].restart()
    const hasRestarted = async () => {
      const { code, nodes } = await runForJson(urls, 'doctor')
      return code === 0 && nodes[0].state === 'up'
    }
    await waitFor(hasRestarted, { what: 'its vote counts' })
  })

  test("doctor does not warn about different maxTtl values when only some clients use restartGuard: 'reclaim'", async (t) => {
    const { urls } = await startCluster(t)
    await connectAllNodes(t, urls, { maxTtl: 86_400_000, restartGuard: 'reclaim' })
    await connectAllNodes(t, urls)
    const { warnings } = await runForJson(urls, 'doctor')
    assert.doesNotMatch(textsOf(warnings), /different/)
  })

  test('doctor does not report servers as down when their host names do not resolve', async () => {
    const nodes = ['a', 'b', 'c'].map((name) => `redis://${name}.invalid`)
    const { code, stdout } = await quorlock(nodes, 'doctor')
    assert.equal(code, 2, stdout)
    assert.match(stdout, /^NO LOCKS from here: /)
    assert.equal(stdout.match(/ UNKNOWN /g)?.length, 3, stdout)
  })

  test('doctor names a process that is configured with a different list of nodes', async (t) => {
    const { urls } = await startCluster(t)
    await connectAllNodes(t, urls)
    await startProcess(t, 'billing', { nodes: urls[0] }).do('connect')
    const found = await waitFor(async () => {
      const { code, warnings } = await runForJson(urls, 'doctor')
      return code === 1 && /processes/.test(textsOf(warnings)) && textsOf(warnings)
    })
    assert.match(
      found,
      /^in the last 11 minutes, processes used .*1 node with quorum 1.*, and this command has 3 nodes\./m,
    )
    assert.match(found, / Not connected to all of these: billing@\S+:\d+\. /)
  })

  test("doctor warns that a process uses a server missing from doctor's node list, unless the servers have only just started", {
    skip: getClockSkipReason(),
  }, async (t) => {
    // The other server ages, too, or a process would take it for restarted, and leave it out of its list.
    const { cluster, clocks } = await startServersWithClocks(t, 4)
    const [ours, nodes] = [cluster.urls.slice(0, 3), cluster.urls.slice(1)]
    const hasWarning = async () =>
      /a server that is not in this list/.test(textsOf((await runForJson(ours, 'doctor')).warnings))
    await startProcess(t, 'early', { nodes }).do('connect')
    assert.equal(await hasWarning(), false)
    for (const clock of clocks) clock.step(70_000)
    await startProcess(t, 'late', { nodes }).do('connect')
    await waitFor(hasWarning)
  })

  test('doctor counts two containers separately even if they have the same host name and process id', async (t) => {
    const { urls } = await startCluster(t, 1)
    for (let i = 0; i < 2; i++) await startProcess(t, 'billing', { nodes: urls }, 'pod').do('connect')
    assert.deepEqual((await runForJson(urls, 'doctor')).nodes[0].processes, ['billing@pod:1', 'billing@pod:1'])
  })

  test('doctor lists services that use another database or keyPrefix as notes, and still exits with 0', async (t) => {
    const { urls } = await startCluster(t)
    await connectAllNodes(t, urls)
    await startProcess(t, 'stock', { nodes: urls.map((url) => `${url}/3`) }).do('connect')
    await startProcess(t, 'mail', { nodes: urls, keyPrefix: 'mail:' }).do('connect')
    const { notes } = await waitFor(async () => {
      const found = await runForJson(urls, 'doctor')
      return found.notes.length === 2 && found.code === 0 && found // on a busy machine, a server may seem far away at first
    })
    assert.match(notes[0].text, /^is used by stock@\S+\. Locks there and here do not exclude each other\.$/)
    assert.deepEqual([notes[0].about, notes[1].about], ['db 3', 'keyPrefix'])
    assert.match((await quorlock(urls, 'doctor')).stdout, /\nNotes:\n {2}db 3 /)
  })

  test('doctor warns when one address leads to several servers through a load balancer', async (t) => {
    const { servers } = await startCluster(t, 2)
    const balancer = await TcpProxy.start(servers[0].port)
    t.after(() => balancer.stop())
    const alone = await runForJson([balancer.url], 'doctor')
    assert.deepEqual([alone.code, alone.warnings], [0, []])
    balancer.toServer.corrupt((chunk) => {
      balancer.target = servers[1].port
      return chunk
    })
    const { code, warnings, nodes } = await runForJson([balancer.url], 'doctor')
    assert.equal(code, 1, nodes[0].problem)
    assert.match(textsOf(warnings), /^leads to several servers/m)
  })

  test('doctor warns about a server whose clock is ahead', { skip: getClockSkipReason() }, async (t) => {
    const { cluster, clocks } = await startServersWithClocks(t)
    clocks[2].step(60_000)
    const { code, warnings } = await runForJson(cluster.urls, 'doctor')
    assert.equal(code, 1)
    assert.match(textsOf(warnings), /the server's clock is [\d.]+ s ahead/)
  })

  test('doctor connects over TLS, and explains an untrusted certificate, an expired one and a missing rediss://', {
    skip: skipsTls,
  }, async (t) => {
    const server = await RedisServer.start({ tls: { ca: files.ca, ...files.server, clientAuth: true } })
    t.after(() => server.stop())
    const { client } = files
    const own = ['--ca', files.ca, '--cert', client.cert, '--key', client.key]
    const urls = [`rediss://localhost:${server.port}`]
    const { code, stdout } = await quorlock(urls, 'doctor', ...own)
    assert.equal(code, 0, stdout)
    const readProblem = async (...args) => (await runForJson(...args)).nodes[0].problem
    assert.match(await readProblem(urls, 'doctor'), /the certificate is not trusted/)
    assert.match(await readProblem([`redis://localhost:${server.port}`], 'doctor'), /write rediss:\/\//)
    const { cert, key } = files.expired
    await server.command('CONFIG', 'SET', 'tls-cert-file', cert, 'tls-key-file', key)
    assert.match(await readProblem(urls, 'doctor', ...own), /expired/i)
  })

  test('doctor finds the primary through Sentinel, and reports when the primary or the Sentinels are down', async (t) => {
    const { hosts, primary, replica, sentinels } = await startSentinels(t)
    const url = `redis+sentinel://${hosts.map(({ host, port }) => `${host}:${port}`)}/${GROUP}`
    const redlock = await connectRedlock(t, url)
    const { code, nodes } = await runForJson([url], 'doctor')
    assert.deepEqual([code, nodes[0].name, nodes[0].state], [0, GROUP, 'up'])
    const key = uniqueKey()
    await redlock.acquire(key, 60_000)
    assert.match((await quorlock([url], 'inspect', key)).stdout, /^HELD by doctor\.test@/)
    const readNode = async () => (await runForJson([url], 'doctor')).nodes[0]
    await replica.kill()
    await primary.kill()
    assert.match((await readNode()).problem, /The Sentinels name this address/)
    for (const sentinel of sentinels) await sentinel.kill()
    assert.match((await readNode()).problem, /^CONNECT Sentinel /)
  })

  test('the command line asks for a --prefix with a hash tag on a Redis Cluster, and finds the locks once it has one', async (t) => {
    const { servers } = await startSharded(t)
    const [prefix, urls] = ['{locks}:', [servers[0].url]]
    const redlock = await connectRedlock(t, urls, { keyPrefix: prefix })
    const key = uniqueKey()
    await redlock.acquire(key, 60_000)
    const { code, stdout } = await quorlock(urls, 'doctor')
    assert.equal(code, 2, stdout)
    assert.match(stdout, /is part of a Redis Cluster: pass [\s\S]* --prefix '\{locks\}:'/)
    assert.equal((await runForJson(urls, 'doctor', '--prefix', prefix)).code, 0)
    assert.match((await quorlock(urls, 'inspect', key, '--prefix', prefix)).stdout, /^HELD by doctor\.test@/)
    assert.match((await quorlock(urls, 'list')).stdout, /part of a Redis Cluster.* pass .* --prefix '\{locks\}:'/)
    const all = await runForJson(urls, 'list', '--prefix', prefix)
    assert.deepEqual([all.locks.length, all.isLimited], [1, false])
  })

  test('doctor says which permission its Redis user lacks, without printing the password', async (t) => {
    const { urls, servers } = await startCluster(t, 1)
    await servers[0].command('ACL', 'SETUSER', 'ops', 'on', '>secret', '~*', '&*', '-@all', '+time', '+client|list')
    const url = urls[0].replace('//', '//ops:secret@')
    const { code, stdout } = await quorlock([url], 'doctor')
    assert.equal(code, 2, stdout)
    assert.match(stdout, /^NO LOCKS from here: [\s\S]*refuses\s+EVAL/)
    assert.doesNotMatch(stdout, /secret/)
  })
})

describe('the documented permissions are enough', () => {
  const cluster = useCluster(1)

  /** Creates a user with the permissions that `page` documents, and returns a URL with that user's credentials. */
  async function createDocumentedUser(page, user) {
    const text = readFileSync(join(__dirname, '../../..', page), 'utf8')
    const [, permissions] = text.match(new RegExp(`^ACL SETUSER ${user} on >\\S+ (.+)$`, 'm'))
    const [server] = cluster.servers
    const known = []
    for (const word of permissions.split(' ')) {
      // Older servers do not know all subcommands.
      if (await server.command('ACL', 'SETUSER', 'probe', word).catch(() => undefined)) known.push(word)
    }
    await server.command('ACL', 'SETUSER', user, 'on', '>secret', ...known)
    return server.url.replace('//', `//${user}:secret@`)
  }

  test('the ACL permissions that SECURITY.md gives a service are enough to run doctor without warnings', async () => {
    const { code, stdout } = await quorlock([await createDocumentedUser('SECURITY.md', 'quorlock')], 'doctor')
    assert.equal(code, 0, stdout)
    assert.doesNotMatch(stdout, /Warnings/)
  })

  test('a user that is restricted to a keyPrefix needs --prefix to run doctor', async () => {
    const url = await createDocumentedUser('SECURITY.md', 'quorlock')
    await cluster.servers[0].command('ACL', 'SETUSER', 'quorlock', 'resetkeys', '~shop:*', 'resetchannels', '&shop:*')

    assert.equal((await quorlock([url], 'doctor')).code, 1)
    const { code, stdout } = await quorlock([url], 'doctor', '--prefix', 'shop:')
    assert.equal(code, 0, stdout)
  })

  test('the ACL permissions that the docs give an operator are enough for doctor, list, inspect and unlock', async (t) => {
    const [server] = cluster.servers
    const url = await createDocumentedUser('docs/reference/cli.md', 'operator')
    await server.command('ACL', 'LOG', 'RESET')
    const key = `lock:${uniqueKey()}`
    const redlock = await connectRedlock(t, cluster.urls)
    const lock = await redlock.acquire(key, 30_000)
    for (const words of [['doctor'], ['list', 'lock:*'], ['inspect', key], ['unlock', key, '--yes']]) {
      const { code, stdout, stderr } = await quorlock([url], ...words)
      assert.equal(code, 0, `${words}: ${stdout}${stderr}`)
    }
    assert.notDeepEqual(await cluster.getLockIds(key), [lock.id])
    const log = await server.command('ACL', 'LOG')
    const refused = log.map((entry) => entry[entry.indexOf('object') + 1])
    assert.deepEqual(refused, [])
  })

  test('the ACL permissions of a service are enough for doctor to find clients with different maxTtl values', async (t) => {
    const url = await createDocumentedUser('SECURITY.md', 'quorlock')
    for (const maxTtl of [5000, 6000]) await connectRedlock(t, cluster.urls, { maxTtl })
    const hasWarning = async () =>
      /different values: .*5000, 6000/.test(textsOf((await runForJson([url], 'doctor')).warnings))
    await waitFor(hasWarning, { what: 'it names the settings of both' })
  })
})
