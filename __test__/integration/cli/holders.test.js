'use strict'

// `list` and `inspect` show who holds locks. `unlock` takes a lock from its holder.
// Cases from other projects: redis/redis#8623, samcook/RedLock.net#32, joeferner/redis-commander#295, redis/redis#4736,
// redis/redis#8387

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { inspect } = require('node:util')
const { waitUntilFree, waitUntilOnAllNodes } = require('../../faults/fault')
const { Clock, getClockSkipReason } = require('../../helpers/clock-shim')
const { connectAllNodes, AS_OTHER_PROCESS, uniqueKey } = require('../../helpers/quorlock')
const { Cluster, useCluster } = require('../../../testbed/cluster')
const { sleep, waitFor, withTimeout } = require('../../../testbed/wait')
const { runForJson, quorlock, startProcess } = require('./command')
const { hasScript, QUORLOCK, runInTerminal } = require('./terminal')

const CTRL_Z = '\x1a'

describe('quorlock list, inspect, unlock', () => {
  const cluster = useCluster(3)

  test('quorlock inspect and list show a lock whose holder process is suspended', async (t) => {
    const key = uniqueKey('lock')
    const worker = startProcess(t, 'worker', { nodes: cluster.urls })
    assert.equal(await worker.do('forget', key, 30_000), 'holds')
    await waitUntilOnAllNodes(cluster, key)
    worker.child.kill('SIGSTOP')
    const heldBy = new RegExp(`worker@\\S+:${worker.child.pid}`)
    const { stdout, code } = await quorlock(cluster.urls, 'inspect', key)
    assert.equal(code, 0)
    assert.match(stdout, new RegExp(`^HELD by ${heldBy.source} for .* m?s, since \\d\\d:\\d\\d:\\d\\d; .* s left`))
    const { locks, isLimited } = await runForJson(cluster.urls, 'list', `${key}*`)
    assert.deepEqual([locks.length, isLimited], [1, false])
    const [lock] = locks
    assert.match(lock.heldBy, heldBy)
    assert.deepEqual([lock.key, lock.permit, lock.nodeCount], [key, 0, 3])
    assert.ok(lock.heldFor >= 0 && lock.remaining > 0 && lock.remaining <= 31_000, JSON.stringify(lock))
  })

  for (const minutes of [-15, 15]) {
    test(`the age of a lock is reported correctly when the clock of its holder is ${Math.abs(minutes)} minutes ${minutes < 0 ? 'behind' : 'ahead'}`, {
      skip: getClockSkipReason(),
    }, async (t) => {
      const key = uniqueKey('lock')
      const clock = new Clock()
      t.after(() => clock.stop())
      clock.step(minutes * 60_000)
      const worker = startProcess(t, 'worker', { nodes: cluster.urls }, undefined, clock.env)
      assert.equal(await worker.do('forget', key, 60_000), 'holds')
      const redlock = await connectAllNodes(t, cluster.urls)
      const assertPlausibleAge = (ms) => assert.ok(ms >= 0 && ms < 300_000, `${ms} ms`)
      await waitFor(async () => (await redlock.listLocks(key))[0].heldFor !== undefined) // clocks may differ by a second
      assertPlausibleAge((await redlock.listLocks(key))[0].heldFor)
      const error = await redlock.acquire(key, 20_000, { wait: 0 }).catch((error) => error)
      assertPlausibleAge(/ held by worker@\S+ for ([\d.]+) s /.exec(error.detail)?.[1] * 1000)
      assertPlausibleAge((await runForJson(cluster.urls, 'list', key)).locks[0].heldFor)
      assertPlausibleAge((await runForJson(cluster.urls, 'inspect', key)).permits[0].heldFor)
    })
  }

  test('quorlock list shows only the locks that match the pattern, oldest first', async (t) => {
    const prefix = `${uniqueKey('app')}[1]:`
    const redlock = await connectAllNodes(t, cluster.urls, { keyPrefix: prefix })
    const held = []
    for (const key of ['lock:first', 'lock:seat', 'lock:seat']) {
      const { permit } = await redlock.acquire(key, 30_000, { limit: 2 })
      held.push([key, permit, 3])
      const got = Date.now()
      await waitFor(() => Date.now() > got)
    }
    const [server] = cluster.servers
    await server.command('SET', `${prefix}lock:theirs`, '0123456789abcdef0123456789abcdef', 'PX', 30_000)
    await server.command('SET', `${prefix}lock:text`, 'a text', 'PX', 30_000)
    await server.command('SET', `${prefix}lock:endless`, 'f'.repeat(32))
    await server.command('RPUSH', `${prefix}lock:list`, 'order')
    await redlock.acquire('other', 30_000)
    const found = await waitFor(async () => {
      const { locks } = await runForJson(cluster.urls, 'list', 'lock:*', '--prefix', prefix)
      // A lock is on two nodes first, and soon on the third.
      return locks.filter(({ nodeCount }) => nodeCount === 3).length === 3 && locks
    })
    assert.deepEqual(
      found.map(({ key, permit, nodeCount }) => [key.slice(prefix.length), permit, nodeCount]),
      [...held, ['lock:theirs', 0, 1], ['lock:endless', 0, 1]],
    )
    const { stdout, code } = await quorlock(cluster.urls, 'list', 'nothing:*')
    assert.deepEqual([stdout.split('\n')[0], code], ['No locks match the pattern.', 0])
  })

  test('quorlock list and inspect still show a lock with one of three servers down, and exit with 2 with two down', async (t) => {
    const { urls, servers } = await Cluster.start(3)
    t.after(() => Promise.all(servers.map((server) => server.stop())))
    const redlock = await connectAllNodes(t, urls)
    await redlock.acquire('lock:a', 30_000)
    await waitFor(async () => (await runForJson(urls, 'list')).locks[0]?.nodeCount === 3)
    const commands = ['list', 'inspect lock:a'].map((line) => line.split(' '))
    await servers[0].stop()
    for (const words of commands) {
      const { stdout, code } = await quorlock(urls, ...words)
      assert.equal(code, 0, stdout)
      assert.match(stdout, /lock:a .* 2 of 3|HELD by/)
      assert.match(stdout, /refused/)
    }
    await servers[1].stop()
    for (const words of commands) {
      const { stdout, code } = await quorlock(urls, ...words)
      assert.equal(code, 2, stdout)
      assert.match(stdout, /1 of 3 nodes replied/)
    }
  })

  test('quorlock list says that its output is incomplete when a node has more than 10,000 locks', async (t) => {
    const { urls, servers } = await Cluster.start(1)
    t.after(() => servers[0].stop())
    const fill = "for i = 1, 20000 do redis.call('SET', 'lock:' .. i, ARGV[1], 'PX', 60000) end"
    await servers[0].command('EVAL', fill, 0, '0123456789abcdef0123456789abcdef')
    const { stdout, code } = await quorlock(urls, 'list', 'lock:*')
    assert.equal(code, 0)
    assert.match(stdout, /^Locks are missing: the scan of a node stops after 10000 locks or 10 min\.$/m)
    assert.match((await quorlock(urls, 'list', 'lock:12000')).stdout, /^lock:12000 .* 1 of 1 +-$/m)
  })

  test("no query shows any part of another program's value", async (t) => {
    const prefix = uniqueKey()
    const redlock = await connectAllNodes(t, cluster.urls)
    const [token, text] = ['5f4dcc3b5aa765d61d8327deb882cf99', 'made-up-bearer-token']
    const keys = {
      token: [token, 'PX', 600_000],
      text: [text, 'PX', 600_000],
      lastingToken: [token],
      lastingText: [text],
    }
    for (const [name, value] of Object.entries(keys)) await cluster.all('SET', `${prefix}:${name}`, ...value)

    const shown = [await redlock.listLocks(`${prefix}:*`)]
    for (const format of [[], ['--json']]) shown.push(await quorlock(cluster.urls, 'list', `${prefix}:*`, ...format))
    for (const key of Object.keys(keys).map((name) => `${prefix}:${name}`)) {
      const commands = [['inspect'], ['inspect', '--json'], ['unlock']]
      shown.push(await Promise.all(commands.map((words) => quorlock(cluster.urls, ...words, key))))
      shown.push(
        await redlock.inspectLock(key),
        await redlock.acquire(key, 20_000, { wait: 0 }).catch((error) => error),
      )
    }

    assert.doesNotMatch(inspect(shown, { depth: null }), /5f4dcc3b|b882cf99|made-up/)
  })

  test("a key that may be another library's lock is listed without a name, and can be unlocked", async (t) => {
    const key = uniqueKey()
    await cluster.all('SET', key, '0123456789abcdef0123456789abcdef', 'PX', 600_000)

    const [found] = await (await connectAllNodes(t, cluster.urls)).listLocks(key)
    assert.deepEqual([found.key, found.id, found.heldBy], [key, undefined, undefined])
    assert.match((await quorlock(cluster.urls, 'list', key)).stdout, / \(no name\) [\s\S]*or other data/)
    assert.match((await quorlock(cluster.urls, 'unlock', key, '--yes')).stdout, /or other data[\s\S]*on 3 of 3 nodes/)
  })

  test('terminal control characters in a key are escaped in error messages and in the output of the command line', async (t) => {
    const key = uniqueKey('lock')
    const redlock = await connectAllNodes(t, cluster.urls)
    const strange = `${key}\x1b[31m\n\x9b2J\u202e`
    const lock = await redlock.acquire(strange, 30_000)
    const { stdout } = await quorlock(cluster.urls, 'list', `${key}*`)
    assert.ok(stdout.includes(`${key}\\u001b[31m\\u000a\\u009b2J\\u202e  `), stdout)
    const hasCodes = (text) => ['\x1b', '\x9b', '\u202e'].some((code) => text.includes(code))
    const { locks } = await runForJson(cluster.urls, 'list', `${key}*`)
    assert.equal(locks[0].key, strange, 'scripts get the key as it is')
    const refused = await redlock.acquire(strange, 20_000, { wait: 0 }).catch((error) => error)
    const shown = [stdout, refused.detail]
    for (const command of ['inspect', 'unlock']) {
      const output = await quorlock(cluster.urls, command, strange)
      shown.push(output.stdout, output.stderr)
    }
    assert.deepEqual(shown.filter(hasCodes), [])
    await lock.release()
  })

  test('quorlock unlock and inspect point out a key that repeats the --prefix, instead of reporting it as free', async (t) => {
    const key = uniqueKey()
    await (await connectAllNodes(t, cluster.urls, { keyPrefix: 'app:' })).acquire(key, 60_000)
    const advice = new RegExp(`is not\\. .* pass the key as ${key}`)
    const runWithPrefix = async (...words) => {
      const { code, stdout } = await quorlock(cluster.urls, ...words, '--prefix', 'app:')
      return { code, screen: stdout.replaceAll(/\s+/g, ' ') }
    }

    assert.match((await runWithPrefix('inspect', `app:${key}`)).screen, advice)
    const refused = await runWithPrefix('unlock', `app:${key}`, '--yes')
    assert.match(refused.screen, advice)
    assert.equal(refused.code, 1)
    assert.match((await runWithPrefix('unlock', key, '--yes')).screen, /Force-released on [23] of 3 nodes/)
  })

  test('quorlock unlock and inspect explain that they take no patterns, unless a lock has exactly that key', async (t) => {
    const base = uniqueKey('load')
    const redlock = await connectAllNodes(t, cluster.urls)
    await redlock.acquire(`${base}-1`, 60_000)
    for (const pattern of [`${base}-*`, `${base}-?`, `${base}-[0-9]`]) {
      const { code, stdout } = await quorlock(cluster.urls, 'unlock', pattern, '--yes')
      assert.equal(code, 1, stdout)
      assert.match(stdout, /^No lock has exactly this key, .* takes one key, not a pattern\. .*npx quorlock list/)
    }
    assert.match((await quorlock(cluster.urls, 'inspect', `${base}-*`)).stdout, /^No lock has exactly this key/)

    await redlock.acquire(`${base}-*`, 60_000)
    await waitUntilOnAllNodes(cluster, `${base}-*`)
    assert.match(
      (await quorlock(cluster.urls, 'unlock', `${base}-*`, '--yes')).stdout,
      /Force-released on 3 of 3 nodes/,
    )
  })

  test('quorlock inspect and unlock suggest --prefix when the key is free but services use a keyPrefix', async (t) => {
    const key = uniqueKey('lock')
    const { urls, servers } = await Cluster.start(1)
    t.after(() => servers[0].stop())
    const redlock = await connectAllNodes(t, urls, { keyPrefix: 'shop:' })
    await redlock.acquire(key, 30_000)
    const hint = 'The keyPrefix "shop:" is also in use. To see its locks, pass --prefix.'
    assert.equal((await quorlock(urls, 'unlock', `${key}:free`, '--yes')).stdout, `The key is free.\n${hint}\n`)
    assert.ok((await quorlock(urls, 'inspect', key)).stdout.startsWith(`FREE\n${hint}\n`))
    assert.match((await quorlock(urls, 'inspect', key, '--prefix', 'shop:')).stdout, /^HELD by /)
  })

  test('quorlock inspect and unlock work for a Redis user that may not run TYPE', async (t) => {
    await cluster.all('ACL', 'SETUSER', 'service', 'on', '>secret', '~*', '&*', '+@all', '-type')
    const urls = cluster.urls.map((url) => url.replace('//', '//service:secret@'))
    const key = uniqueKey('lock')
    const lock = await (await connectAllNodes(t, cluster.urls)).acquire(key, 30_000)
    await waitUntilOnAllNodes(cluster, key)
    assert.match((await quorlock(urls, 'inspect', key)).stdout, /^HELD by/)
    assert.equal((await quorlock(urls, 'unlock', key, '--yes')).code, 0)
    assert.equal(await lock.release(), 'expired')
    await cluster.all('HSET', `${key}:hash`, 'a', 'text')
    assert.match(
      (await quorlock(urls, 'inspect', `${key}:hash`)).stdout,
      /^NOT A LOCK: a value of another type, on 3 of 3/,
    )
    await cluster.all('ACL', 'SETUSER', 'service', '-getrange')
    assert.match((await quorlock(urls, 'inspect', key)).stdout, /^UNKNOWN: 0 of 3 nodes replied/)
  })

  test('quorlock inspect reports a key that holds other data as not a lock, and unlock does not delete it', async () => {
    const key = `${uniqueKey('lock')} 7`
    await cluster.all('SET', key, 'locked-by-import')
    const { code, stdout } = await quorlock(cluster.urls, 'inspect', key)
    assert.equal(code, 1)
    assert.match(stdout, /NOT A LOCK: a string without expiry, on 3 of 3 nodes/)
    assert.doesNotMatch(stdout, /locked-by-import/)
    assert.ok(stdout.includes(`DEL "${key}"\n`), stdout) // without quotes, redis-cli would delete two other keys
    const refused = await quorlock(cluster.urls, 'unlock', key, '--yes')
    assert.equal(refused.code, 1)
    assert.ok(stdout.startsWith(refused.stdout.trimEnd()), 'the same text')
    assert.deepEqual(await cluster.all('GET', key), Array(3).fill('locked-by-import'))
  })

  test('a key that holds non-lock data on only one node can still be locked, and inspect advises DEL on that node', async (t) => {
    const key = uniqueKey('lock')
    await cluster.servers[1].command('SET', key, 'locked-by-import')
    const { stdout } = await quorlock(cluster.urls, 'inspect', key)
    assert.match(stdout, /^NOT A LOCK: .* on 1 of 3 nodes\. Calls for this key need the other nodes\.\n/)
    assert.ok(stdout.includes(` run this on 127.0.0.1:${cluster.ports[1]}: DEL "${key}"\n`), stdout)
    const lock = await (await connectAllNodes(t, cluster.urls)).acquire(key, 30_000)
    await cluster.servers[1].command('DEL', key)
    assert.equal(await lock.release(), 'released')
  })

  test('a lock without an expiry is flagged by quorlock list, and stays held after the PEXPIRE that quorlock unlock advises', async (t) => {
    const key = uniqueKey('lock')
    const redlock = await connectAllNodes(t, cluster.urls)
    const lock = await redlock.acquire(key, 30_000)
    await waitUntilOnAllNodes(cluster, key)
    await cluster.all('PERSIST', key)
    const { stdout: listed } = await quorlock(cluster.urls, 'list', key)
    assert.match(listed, /never expires +3 of 3 +\w{32}\n.* npx quorlock inspect KEY\n$/)
    const [found] = await redlock.listLocks(key)
    assert.deepEqual([found.id, found.remaining], [lock.id, Infinity])
    const { code, stdout } = await quorlock(cluster.urls, 'unlock', key, '--yes')
    assert.equal(code, 1)
    const advice =
      /^BLOCKED: a lock without expiry, on 3 of 3 nodes\.[\s\S]* run this on each node: (PEXPIRE) "(.+)" (\d+)/
    assert.match(stdout, advice)
    assert.deepEqual(await cluster.all(...advice.exec(stdout).slice(1)), [1, 1, 1])
    assert.equal(await (await connectAllNodes(t, cluster.urls, AS_OTHER_PROCESS)).tryAcquire(key, 20_000), null)
    assert.match((await quorlock(cluster.urls, 'inspect', key)).stdout, /^HELD by /)
    assert.equal(await lock.release(), 'released')
  })

  test('after quorlock unlock, the error of a refused acquire() says that an operator force-released the lock', async (t) => {
    const key = uniqueKey('lock')
    const redlock = await connectAllNodes(t, cluster.urls)
    await redlock.acquire(key, 30_000)
    await waitUntilOnAllNodes(cluster, key)
    assert.equal((await quorlock(cluster.urls, 'unlock', key, '--yes')).code, 0)
    const other = await connectAllNodes(t, cluster.urls, AS_OTHER_PROCESS)
    const { detail } = await other.acquire(key, 20_000, { wait: 0 }).catch((error) => error)
    assert.match(detail, /: the lock was force-released by an operator, but has not expired yet on \d of 3 nodes/)
    assert.doesNotMatch(detail, /ffff|held by/)
  })

  test('quorlock unlock releases only the permit of a semaphore that --permit names', async (t) => {
    const key = uniqueKey('lock')
    const redlock = await connectAllNodes(t, cluster.urls)
    const locks = await Promise.all([1, 2, 3].map(() => redlock.acquire(key, 5000, { limit: 3, renew: true })))
    const [first, second] = locks.sort((a, b) => a.permit - b.permit)
    await first.release()
    await waitUntilFree(cluster, key)
    const free = await quorlock(cluster.urls, 'unlock', key, '--yes')
    assert.equal(free.code, 1)
    assert.match(free.stdout, /^This key is a semaphore.*\nPERMIT .*\n1 .*\n2 .*\n$/)
    assert.match((await quorlock(cluster.urls, 'inspect', key)).stdout, /HELD by/)
    assert.equal((await quorlock(cluster.urls, 'unlock', key, '--permit', '1', '--yes')).code, 0)
    await waitFor(() => !second.isHeld)
  })

  test('after quorlock unlock, the next caller gets the lock only once the TTL of the previous holder has run out', async (t) => {
    const holder = await connectAllNodes(t, cluster.urls)
    const next = startProcess(t, 'next', { nodes: cluster.urls })
    await next.do('connect')
    for (const renew of [true, false]) {
      const key = uniqueKey('lock')
      await holder.withLock(
        key,
        2000,
        async (lock) => {
          const end = performance.now() + lock.remaining
          await quorlock(cluster.urls, 'unlock', key, '--yes')
          while ((await next.do('tryAcquire', key, 20_000)) === 'taken') await sleep(10)
          assert.ok(performance.now() >= end - 50, 'the next holder comes after the validity of the old one')
          assert.equal(lock.signal.aborted, true)
          assert.equal(lock.signal.reason.reason, renew ? 'revoked' : 'expired')
        },
        { renew },
      )
    }
  })

  test('quorlock list and inspect name the holders of a shared lock, and unlock revokes it for all of them', async (t) => {
    const key = uniqueKey('lock')
    const [stock, orders, restock] = ['stock', 'orders', 'restock'].map((service) =>
      startProcess(t, service, { nodes: cluster.urls }),
    )
    const redlock = await connectAllNodes(t, cluster.urls, { fencing: false })
    assert.equal(await stock.do('forget', key, 30_000, { shared: true }), 'holds')
    assert.equal(await orders.do('forget', key, 30_000, { shared: true }), 'holds')
    const lock = await redlock.acquire(key, 30_000, { shared: true })
    const heldBy = `stock@\\S+:${stock.child.pid}`
    restock.child.send(['forget', key, 30_000, { wait: 60_000 }]) // and sets the intent lock
    await waitFor(async () => (await cluster.all('EXISTS', `${key}:quorlock:intent`)).includes(1))

    const found = await waitFor(async () => {
      const { locks } = await runForJson(cluster.urls, 'list', `${key}*`)
      return locks[0].sharedBy.every(({ nodeCount }) => nodeCount === 3) && locks
    })
    assert.deepEqual([found.length, found[0].nodeCount, found[0].sharedBy.length], [1, 3, 3])
    assert.equal(found[0].sharedBy[2].id, lock.id)
    const { stdout: listed } = await quorlock(cluster.urls, 'list', `${key}*`)
    assert.match(listed, new RegExp(`^${key} +shared by ${heldBy} and 2 others .* 3 of 3 +${found[0].id}$`, 'm'))
    const { stdout } = await quorlock(cluster.urls, 'inspect', key)
    assert.match(stdout, new RegExp(`^SHARED by ${heldBy} and 2 others for .*; .* left$`, 'm'))
    const wanted = `^restock@\\S+:${restock.child.pid} is waiting for an exclusive lock\\. New shared locks queue behind it\\.$`
    assert.match(stdout, new RegExp(wanted, 'm'))
    assert.match(stdout, new RegExp(`^orders@\\S+:${orders.child.pid} .* 3 +${found[0].sharedBy[1].id}$`, 'm'))

    const taken = await quorlock(cluster.urls, 'unlock', key, '--yes')
    assert.match(taken.stdout, new RegExp(`^Shared by ${heldBy} and 2 others .*Force-releasing it:`))
    assert.match(taken.stdout, /Force-released on 3 of 3 nodes/)
    assert.equal(await redlock.tryAcquire(key, 20_000, { shared: true }), null)
    await assert.rejects(lock.extend(), { reason: /^(gone|revoked)$/ })
  })

  test('quorlock unlock force-releases a lock even when the servers are out of memory', async (t) => {
    const redlock = await connectAllNodes(t, cluster.urls)
    const locks = await Promise.all(
      [{}, { shared: true }].map((how) => redlock.acquire(uniqueKey('lock'), 30_000, how)),
    )
    for (const { key } of locks) await waitUntilOnAllNodes(cluster, key)
    await cluster.all('CONFIG', 'SET', 'maxmemory', 1)
    t.after(() => cluster.all('CONFIG', 'SET', 'maxmemory', 0))
    for (const lock of locks) {
      const { code, stdout } = await quorlock(cluster.urls, 'unlock', lock.key, '--yes')
      assert.match(stdout, /Force-released on 3 of 3 nodes/)
      assert.equal(code, 0)
      await assert.rejects(lock.extend(), { reason: /^(gone|revoked)$/ })
    }
  })

  test('quorlock unlock says that it is too late if the lock is released before the operator confirms', {
    skip: !hasScript,
  }, async (t) => {
    const own = await Cluster.start(3)
    t.after(() => own.stop())
    const { urls, servers } = own
    const redlock = await connectAllNodes(t, urls)
    const key = uniqueKey('lock')
    const lock = await redlock.acquire(key, 30_000)
    await waitUntilOnAllNodes(own, key)
    await servers[2].stop()
    const terminal = runInTerminal(t, urls, `${QUORLOCK} unlock ${key}`)
    await waitFor(() => terminal.shown.includes('to confirm: '))
    await lock.release()
    terminal.type(`${key}\n`)
    const [code] = await withTimeout(60_000, terminal.closed, 'the command')
    assert.match(terminal.shown, /\nToo late: most nodes no longer have this lock\./)
    assert.equal(code, 1)
  })

  test('quorlock unlock goes on asking after Ctrl-Z and fg', { skip: !hasScript }, async (t) => {
    const key = uniqueKey('lock')
    const redlock = await connectAllNodes(t, cluster.urls)
    const lock = await redlock.acquire(key, 60_000)
    await waitUntilOnAllNodes(cluster, key)

    // With job control, the shell goes on to its next command when the first is suspended.
    const terminal = runInTerminal(t, cluster.urls, `set -m; ${QUORLOCK} unlock ${key}; echo suspended; fg`)
    await waitFor(() => terminal.shown.includes('to confirm: '))
    terminal.type(CTRL_Z)
    await waitFor(() => /suspended.*to confirm: /s.test(terminal.shown))
    terminal.type(`${key}\n`)

    const [code] = await withTimeout(60_000, terminal.closed, 'the command')
    assert.match(terminal.shown, /Force-released on 3 of 3 nodes/)
    assert.equal(code, 0)
    await assert.rejects(lock.extend(), { reason: 'revoked' })
  })

  test('quorlock unlock leaves the lock in place when it has neither a terminal to ask on nor --yes', async (t) => {
    const key = uniqueKey('lock')
    const redlock = await connectAllNodes(t, cluster.urls)
    const lock = await redlock.acquire(key, 30_000)
    await waitUntilOnAllNodes(cluster, key)
    const { code, stderr } = await quorlock(cluster.urls, 'unlock', key)
    assert.equal(code, 1)
    assert.match(stderr, /pass --yes/)
    assert.deepEqual(await cluster.getLockIds(key), [lock.id, lock.id, lock.id])
    assert.equal(await lock.release(), 'released')
    assert.equal((await quorlock(cluster.urls, 'unlock', key, '--yes')).code, 0, 'a free key')
  })
})
