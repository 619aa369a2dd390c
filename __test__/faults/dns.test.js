'use strict'

// A node's host name does not exist, changes its address, or takes forever to resolve. This must not delay the other
// nodes, the event loop, `close()` or the exit of the process.
// Cases from other projects: kubernetes/kubernetes#56903, kubernetes/kubernetes#125467, nodejs/node#8436,
// argoproj/argo-cd#6336, redisson/redisson#1178, helm/charts#12851

const { spawn, spawnSync } = require('node:child_process')
const dgram = require('node:dgram')
const { once } = require('node:events')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { describe, test } = require('node:test')
const assert = require('node:assert/strict')
const { startCluster, startServer } = require('./fault')
const { DnsServer } = require('../helpers/dns-server')
const { uniqueKey } = require('../helpers/quorlock')
const { sleep, measureCall, waitFor, withTimeout } = require('../../testbed/wait')
const { ONE_BY_ONE, SIDE_BY_SIDE } = require('../helpers/suite')

const SCRIPT = path.join(__dirname, 'fixtures/dns-client.js')
/** An address that is unique to this process, because other processes may run the same test at the same time. */
const RESOLVER = `127.53.${Math.floor(process.pid / 254) % 256}.${(process.pid % 254) + 1}`
const hasNamespaces = spawnSync('unshare', ['--mount', 'mount', '--bind', '/dev/null', '/etc/hosts']).status === 0
const skip = !hasNamespaces && 'a mount namespace takes root: lost-data.test.js changes the server behind an address'

/** A client process with a private /etc/hosts (the lines in `hosts`) and /etc/resolv.conf (`nameservers`). */
class ProcessWithDns {
  #folder = fs.mkdtempSync(path.join(os.tmpdir(), 'quorlock-names-'))
  #messages = []

  constructor(t, urls, hosts, nameservers = ['127.0.0.1'], timeout = 5) {
    this.hosts(hosts)
    const lines = nameservers.map((address) => `nameserver ${address}\n`)
    fs.writeFileSync(this.#file('resolv.conf'), `${lines.join('')}options timeout:${timeout} attempts:2\n`)
    const mount = (name) => `mount --bind ${this.#file(name)} /etc/${name}`
    const words = ['--mount', 'sh', '-c', `${mount('hosts')} && ${mount('resolv.conf')} && exec "$@"`, 'sh']
    const stdio = ['ignore', 'inherit', 'inherit', 'ipc']
    this.process = spawn('unshare', [...words, process.execPath, SCRIPT, ...urls], { stdio })
    this.process.on('message', (message) => this.#messages.push(message))
    this.ended = once(this.process, 'exit')
    t.after(async () => {
      this.process.kill('SIGKILL')
      await this.ended
      fs.rmSync(this.#folder, { recursive: true })
    })
  }

  #file(name) {
    return path.join(this.#folder, name)
  }

  /** Overwrites the hosts file in place, because the bind mount would not show a replacement. */
  hosts(lines) {
    fs.writeFileSync(this.#file('hosts'), `127.0.0.1 localhost\n${lines.join('\n')}\n`)
  }

  tell(...order) {
    this.process.send(order)
  }

  async ask(...order) {
    this.tell(...order)
    const find = () => this.#messages.findIndex((message) => message.order === order[0])
    await waitFor(() => find() >= 0, { deadline: 60_000, what: `an answer to '${order[0]}'` })
    return this.#messages.splice(find(), 1)[0]
  }

  waitForState(node, wanted) {
    return waitFor(async () => wanted.test((await this.ask('states')).answer[node]), {
      deadline: 60_000,
      every: 20,
      what: `node ${node} is ${wanted}`,
    })
  }

  /** Waits until the node has been reported as down in this way, even if its state has changed again since. */
  waitForFailure(node, wanted) {
    return waitFor(async () => (await this.ask('failures')).answer[node].some((failure) => wanted.test(failure)), {
      every: 20,
      what: `node ${node} has been ${wanted}`,
    })
  }
}

const urlOf = (name, { port }) => `redis://${name}:${port}`

async function startClusterWithDns(t) {
  const resolver = new DnsServer(['127.0.0.1'])
  await resolver.listen(RESOLVER)
  t.after(() => resolver.close())
  const { servers } = await startCluster(t)
  return { resolver, servers, urls: servers.map((server, i) => urlOf(`node${i}.test`, server)) }
}

describe('nodes that are given by host name', { ...SIDE_BY_SIDE, skip }, () => {
  test("old and new processes never hold the same lock when a node's host name is pointed at another server", async (t) => {
    const { servers } = await startCluster(t)
    const next = await startServer(t, { port: servers[0].port, args: ['--bind', '127.0.0.2'] })
    const names = ['one.test', 'two.test', 'three.test']
    const hosts = names.map((name) => `127.0.0.1 ${name}`)
    const moved = ['127.0.0.2 one.test', ...hosts.slice(1)]
    const urls = names.map((name, i) => urlOf(name, servers[i]))
    const old = new ProcessWithDns(t, urls, hosts)
    await Promise.all(names.map((_, node) => old.waitForState(node, /^up/)))
    old.hosts(moved)
    const young = new ProcessWithDns(t, urls, moved)
    const take = async (keys) => {
      const taken = await Promise.all([old, young].map((client) => client.ask('take', keys)))
      const [some, others] = taken.map(({ answer }) => answer)
      assert.deepEqual(
        some.filter((key) => others.includes(key)),
        [],
      )
      return some.length + others.length
    }
    await young.ask('cycle')
    let count = 0
    for (let i = 0; i < 300; i++) count += await take([uniqueKey(), uniqueKey()])
    assert.ok(count > 0)
    const hasFollowed = async () => {
      const key = uniqueKey()
      await old.ask('take', [key])
      return (await next.command('EXISTS', key)) === 1 && (await servers[0].command('EXISTS', key)) === 0
    }
    await waitFor(hasFollowed, { deadline: 100_000, every: 100, what: 'the process uses the new server' })
  })

  test('the client keeps looking up host names that do not resolve, and locks once they do', async (t) => {
    const { servers } = await startCluster(t)
    const names = servers.map((_, i) => `late-${i}.test`)
    const client = new ProcessWithDns(
      t,
      servers.map((server, i) => urlOf(names[i], server)),
      [],
    )
    for (const node of names.keys()) await client.waitForState(node, /^down CONNECT look up late/)
    const WAIT = 3000
    await sleep(WAIT + 500)
    client.hosts(names.map((name) => `127.0.0.1 ${name}`))
    for (const node of names.keys()) await client.waitForState(node, /^up/)
    assert.equal((await client.ask('cycle', WAIT)).answer, 'released')
  })

  test('the client follows the primary when one host name resolves to a primary and a replica that swap roles', async (t) => {
    const first = await startServer(t)
    const second = await startServer(t, { port: first.port, args: ['--bind', '127.0.0.2'] })
    const client = new ProcessWithDns(t, [urlOf('both.test', first)], ['127.0.0.1 both.test', '127.0.0.2 both.test'])
    for (const [primary, replica, address] of [
      [second, first, '127.0.0.2'],
      [first, second, '127.0.0.1'],
    ]) {
      await primary.command('REPLICAOF', 'NO', 'ONE')
      await replica.command('REPLICAOF', address, first.port)
      assert.equal((await client.ask('cycle')).answer, 'released')
      await client.waitForState(0, /^up/)
    }
  })

  test('the client tries the next address of a host name when the server at the first address hangs', async (t) => {
    const address = ['--bind', '127.0.0.2']
    const replica = await startServer(t)
    const { port } = await startServer(t, { port: replica.port, args: address })
    await replica.command('REPLICAOF', '127.0.0.2', port)
    const config = `sentinel monitor main 127.0.0.2 ${port} 1`
    const sentinel = await startServer(t, { config, args: ['--sentinel'] })
    await startServer(t, { config, port: sentinel.port, args: ['--sentinel', ...address] })
    for (const server of [replica, sentinel]) server.pause()
    const hosts = ['127.0.0.1 both.test', '127.0.0.2 both.test']
    for (const url of [urlOf('both.test', replica), `redis+sentinel://both.test:${sentinel.port}/main`]) {
      assert.equal((await new ProcessWithDns(t, [url], hosts).ask('cycle')).answer, 'released')
    }
  })

  // These tests run one at a time, because they share the resolver's address.
  describe('lookups through a DNS server', ONE_BY_ONE, () => {
    test('all processes choose the same server behind a round-robin DNS name, even after that server restarts', async (t) => {
      const first = await startServer(t)
      const second = await startServer(t, { port: first.port, args: ['--bind', '127.0.0.2'] })
      const resolver = new DnsServer(['127.0.0.2', '127.0.0.1'])
      await resolver.listen(RESOLVER)
      t.after(() => resolver.close())
      const start = () => new ProcessWithDns(t, [urlOf('many.test', first)], [], [RESOLVER])
      const processes = [start(), start(), start()]
      const all = async (server, what) => {
        await waitFor(
          async () => {
            const key = uniqueKey()
            const taken = await Promise.all(processes.map((client) => client.ask('take', [key])))
            const count = taken.filter(({ answer }) => answer.length > 0).length
            return count === 1 && (await server.command('EXISTS', key)) === 1
          },
          { deadline: 200_000, every: 100, what },
        )
      }
      await all(first, 'all use the first server')
      await first.kill()
      await all(second, 'all use the second server')
      await first.launch()
      processes.push(start())
      await all(first, 'all use the first server again')
    })

    async function setUp(t) {
      const resolver = dgram.createSocket('udp4').bind(53, RESOLVER)
      await once(resolver, 'listening')
      const asked = once(resolver, 'message')
      t.after(() => resolver.close())
      const { servers, urls } = await startCluster(t)
      const client = new ProcessWithDns(t, [...urls.slice(0, 2), urlOf('slow.test', servers[2])], [], [RESOLVER])
      await withTimeout(20_000, asked, 'the question to the resolver')
      return client
    }

    test('a DNS lookup that hangs marks its node as down, and delays neither the other nodes nor the event loop', async (t) => {
      const client = await setUp(t)
      await client.ask('cycle') // waits for servers that have just started
      for (let i = 0; i < 20; i++) {
        const { answer, ms } = await client.ask('cycle')
        assert.equal(answer, 'released')
        assert.ok(ms < 1000, `${ms} ms`)
      }
      await client.waitForFailure(2, /^down TIMEOUT/)
      const { blocked } = await client.ask('states')
      assert.ok(blocked < 1000, `the event loop was blocked for ${blocked} ms`)
    })

    test('a node comes up through the second DNS server when the first one does not answer', async (t) => {
      const silent = dgram.createSocket('udp4').bind(53, RESOLVER)
      const resolver = new DnsServer(['127.0.0.1'])
      const second = RESOLVER.replace('127.53', '127.54')
      await resolver.listen(second)
      t.after(() => {
        silent.close()
        resolver.close()
      })
      const { servers } = await startCluster(t)
      const client = new ProcessWithDns(t, [urlOf('slow.test', servers[0])], [], [RESOLVER, second])
      await client.waitForFailure(0, /^down TIMEOUT look up its name/)
      await client.waitForState(0, /^up/)
    })

    test("locking resumes within seconds after a DNS outage, even if the system's resolver has a longer timeout", async (t) => {
      const { resolver, urls } = await startClusterWithDns(t)
      resolver.isDown = true
      const client = new ProcessWithDns(t, urls, [], [RESOLVER], 30)
      await waitFor(() => resolver.lost.size >= urls.length, { what: 'the process has asked for each name' })
      const { ms } = await client.ask('localhost')
      assert.ok(ms < 1000, `the application's own lookup took ${ms} ms`)
      resolver.isDown = false
      const { answer } = await withTimeout(20_000, client.ask('cycle'), 'the lock')
      assert.equal(answer, 'released')
    })

    test('the client reconnects to restarted servers at their known addresses during a DNS outage', async (t) => {
      const { resolver, servers, urls } = await startClusterWithDns(t)
      const client = new ProcessWithDns(t, urls, [], [RESOLVER], 30)
      await client.ask('cycle')
      resolver.isDown = true
      for (const server of servers) {
        await server.kill()
        await server.launch()
      }
      const { answer } = await withTimeout(20_000, client.ask('cycle'), 'the lock')
      assert.equal(answer, 'released')
      assert.ok(resolver.lost.size > 0, 'the process has asked meanwhile')
    })

    test('the client rarely repeats the DNS lookup of a dead node, but finds its new address once the quorum depends on that node', async (t) => {
      const { resolver, servers, urls } = await startClusterWithDns(t)
      const client = new ProcessWithDns(t, urls, [], [RESOLVER])
      await client.ask('cycle')
      await servers[0].kill()
      let [count, since] = [resolver.count, performance.now()]
      const isQuiet = async () => {
        assert.equal((await client.ask('cycle')).answer, 'released')
        if (resolver.count !== count) [count, since] = [resolver.count, performance.now()]
        return performance.now() - since >= 2000
      }
      await waitFor(isQuiet, { deadline: 60_000, every: 100, what: 'two seconds without a question' })
      await startServer(t, { port: servers[0].port, args: ['--bind', '127.0.0.2'] })
      resolver.addresses = ['127.0.0.2']
      await servers[1].kill()
      assert.equal((await client.ask('cycle')).answer, 'released')
    })

    for (const [what, end, code] of [
      ['close() and the end of the process do', (client) => client.process.disconnect(), 0],
      ['process.exit() does', (client) => client.tell('exit'), 3],
    ]) {
      test(`${what} not wait for a DNS lookup that hangs`, async (t) => {
        const client = await setUp(t)
        await client.ask('cycle')
        if (code === 0) {
          const { ms } = await client.ask('close')
          assert.ok(ms < 1500, `close took ${ms} ms`)
        }
        const ended = await measureCall(() => {
          end(client)
          return withTimeout(20_000, client.ended, 'the process')
        })
        assert.deepEqual(ended.value, [code, null])
        assert.ok(ended.ms < 2000, `it ended after ${ended.ms} ms`)
      })
    }
  })
})
