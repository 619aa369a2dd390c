'use strict'

// The commands in docs/operations/troubleshooting.md do what the page says, and its screens are what `quorlock` prints.
// Ids, times and addresses differ each time, so they are left out of the comparison. QUORLOCK_WRITE_SCREENS=1 writes the
// screens into the page.

const assert = require('node:assert/strict')
const { spawnSync } = require('node:child_process')
const fs = require('node:fs')
const path = require('node:path')
const { test } = require('node:test')
const { main, quorlock, startProcess } = require('../../integration/cli/command')
const { Cluster } = require('../../../testbed/cluster')
const { connectAllNodes, connectRedlock, AS_OTHER_PROCESS, enableRestartGuard } = require('../../helpers/quorlock')
const { REDIS_CLI } = require('../../../testbed/redis-server')
const { sleep, waitFor } = require('../../../testbed/wait')

enableRestartGuard()

const page = path.join(__dirname, '../../../docs/operations/troubleshooting.md')

test('the output shown on the troubleshooting page matches what the commands really print', async (t) => {
  const [cluster, ill] = [await Cluster.start(3), await Cluster.start(3)]
  t.after(() => Promise.all([cluster.stop(), ill.stop()]))
  const { urls } = cluster
  const redlock = await connectAllNodes(t, ill.urls)
  const screens = {}
  const show = async (name, urls, ...words) => {
    const { code, stdout } = await quorlock(urls, ...words)
    const exit = code === 0 ? '' : `# exit code ${code}`
    const head = `$ npx quorlock ${words.filter((word) => word !== '--yes').join(' ')}`
    screens[name] = `${exit ? head.padEnd(68) + exit : head}\n${withNames(stdout.trim(), urls)}`
  }

  const key = 'lock:product:7'
  const worker = startProcess(t, 'worker', { nodes: urls }, 'pod-7f9c')
  await worker.do('forget', key, 10_000)
  await waitUntilOnAllServers(cluster, key)
  const [id] = await cluster.getLockIds(key)
  await show('unlock', urls, 'unlock', key, '--id', id, '--yes')

  await sleep(3000) // Servers that start within two seconds of each other count as a cold start.
  ill.servers[1].pause()
  await ill.servers[2].restart()
  await waitFor(() => redlock.stats().nodes[2].state === 'quarantined')
  await show('no locks', ill.urls, 'doctor')
  ill.servers[1].resume()

  const text = fs.readFileSync(page, 'utf8')
  const written = text.replaceAll(/<!-- screen: (.+?) -->\n(?:.*?\n)??<!-- end -->/gs, (_, name) => {
    return `<!-- screen: ${name} -->\n\`\`\`\n${screens[name]}\n\`\`\`\n<!-- end -->`
  })
  if (process.env.QUORLOCK_WRITE_SCREENS) return fs.writeFileSync(page, written)
  const screensOf = (text) => text.match(/<!-- screen: .+?<!-- end -->/gs).map(masked)
  assert.deepEqual(screensOf(text), screensOf(written))
})

test('each command on the troubleshooting page does what the page says', async (t) => {
  const cluster = await Cluster.start(3, { args: ['--maxmemory', '100mb', '--maxmemory-policy', 'allkeys-lru'] })
  t.after(() => cluster.stop())
  const [key, ttl] = ['lock:report', 5000]
  const [holder, next] = [
    await connectAllNodes(t, cluster.urls),
    await connectRedlock(t, cluster.urls, AS_OTHER_PROCESS),
  ]
  const lock = await holder.acquire(key, ttl, { renew: true, wait: 60_000 })
  await waitUntilOnAllServers(cluster, key)
  const settings = async (name) => new Set((await cluster.all('CONFIG', 'GET', name)).map(([, value]) => value))

  const promises = {
    'redis-cli CONFIG GET maxmemory': (said) => {
      for (const limit of said) assert.match(limit, new RegExp(`^maxmemory\\s+${100 * 1024 ** 2}$`))
    },
    'redis-cli CONFIG SET maxmemory-policy noeviction': async () =>
      assert.deepEqual(await settings('maxmemory-policy'), new Set(['noeviction'])),
    'npx quorlock doctor': ([said]) => assert.match(said, /^Locks are granted\./),
    "npx quorlock list 'lock:*'": ([said]) => assert.match(said, /^lock:report +\S+@\S+/m),
    'npx quorlock inspect lock:report': ([said]) => assert.match(said, /^HELD by \S+@\S+ for /),
    'redis-cli GET lock:report': (said) => {
      for (const value of said) assert.match(value, new RegExp(`^${lock.id} \\S+@\\S+:${process.pid}$`))
    },
    'redis-cli SET lock:report ffffffffffffffffffffffffffffffff XX KEEPTTL': async (said) => {
      assert.deepEqual(said, ['OK', 'OK', 'OK'])
      const taken = await next.acquire(key, ttl, { wait: 10 * ttl })
      assert.equal(
        lock.signal.reason?.reason,
        'revoked',
        'the holder has heard of it before the next one gets the lock',
      )
      await taken.release()
    },
  }
  const commands = commandsOf(fs.readFileSync(page, 'utf8'))
  assert.deepEqual([...commands].sort(), Object.keys(promises).sort(), 'say here what each command must do')
  for (const [command, check] of Object.entries(promises)) await check(runOn(cluster, command), command)
})

/** A quorum is enough for a lock, so the last server may get its key later. */
function waitUntilOnAllServers(cluster, key) {
  return waitFor(async () => !(await cluster.all('EXISTS', key)).includes(0))
}

/** The commands in the blocks of `sh`, and in the text. */
function commandsOf(text) {
  const blocks = [...text.matchAll(/^```sh\n(.*?)^```$/gms)].flatMap(([, lines]) => lines.trim().split('\n'))
  const inText = [...text.replaceAll(/^```.*?^```$/gms, '').matchAll(/`((?:npx|redis-cli) [^`]+)`/g)]
  return new Set([...blocks, ...inText.map(([, command]) => command)])
}

/** Runs a command in a shell, as the page has it: one of `redis-cli` on each server. Returns what it prints. */
function runOn({ ports, urls }, command) {
  const env = { ...process.env, QUORLOCK_NODES: urls.join() }
  const lines = command.startsWith('redis-cli ')
    ? ports.map((port) => command.replace('redis-cli', `"${REDIS_CLI}" -p ${port}`))
    : [command.replace('npx quorlock', `"${process.execPath}" "${main}"`)]
  return lines.map((line) => {
    const { status, stdout, stderr } = spawnSync('sh', ['-c', line], { env, encoding: 'utf8', timeout: 30_000 })
    assert.equal(status, 0, `${line}: ${stdout}${stderr}`)
    return stdout.trim()
  })
}

/** Replaces the addresses with readable host names of the same length, so that tables keep their alignment. */
const withNames = (text, urls) =>
  urls.reduce((named, url, i) => named.replaceAll(new URL(url).host, `redis-${i + 1}.eu:6379`), text)

/** Masks everything that differs between runs, including the line breaks that depend on it. */
const masked = (text) =>
  text
    .replaceAll(/\d\d:\d\d:\d\d/g, '<clock>')
    .replaceAll(/[+-]?\d+(\.\d+)? (ms|s|min|h|d)\b/g, '<time>')
    .replaceAll(/\b[0-9a-f]{32}\b/g, '<id>')
    .replaceAll(/@([\w-]+):\d+/g, '@$1:<pid>')
    .replaceAll(/\b\d+\.\d+\.\d+\b/g, '<version>')
    .replaceAll(/\s+/g, ' ')
