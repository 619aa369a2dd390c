'use strict'

// Follows docs/start/tutorial.md from top to bottom, with real processes and servers. The files, the commands and the
// expected output all come from the page, whose blocks must be used in order and without leaving one out. The buyers
// wait for Enter inside their critical section, so the order of events does not depend on the speed of the machine.
//
// The page's ports are replaced with free ones. Its `redis-server` and `redis-cli` commands are carried out by the
// test's own server helper, which leaves no daemon behind, and the Docker commands must say the same as they do.

const assert = require('node:assert/strict')
const { execSync, spawn } = require('node:child_process')
const { once } = require('node:events')
const fs = require('node:fs')
const path = require('node:path')
const { test } = require('node:test')
const { RedisServer } = require('../../../testbed/redis-server')
const { sleep, waitFor, withTimeout } = require('../../../testbed/wait')
const { makeWorkspace, root, withPatientTimeouts } = require('./samples')

const DEADLINE = 120_000
const KEY = 'lock:ticket'
const TTL = 5000

const page = fs.readFileSync(path.join(root, 'docs/start/tutorial.md'), 'utf8')

/** Returns a piece of output that the page quotes in its prose. */
function quoted(text) {
  assert.ok(page.includes(`\`${text}\``), `the page does not quote ${text}`)
  return text
}

/** A running `node buy.mjs NAME`, and what its terminal shows. */
class Buyer {
  stdout = ''
  stderr = ''
  #expected = ''

  constructor(args, cwd) {
    this.process = spawn(process.execPath, args, { cwd })
    this.ended = once(this.process, 'close')
    for (const stream of ['stdout', 'stderr']) {
      this.process[stream].on('data', (chunk) => {
        this[stream] += chunk
      })
    }
  }

  /** Waits until these lines have appeared after the earlier ones, and checks that nothing else has. */
  async waitForOutput(lines) {
    this.#expected += lines
    const hasEnded = () => this.process.stdout.readableEnded
    const isLongEnough = () => this.#screen().length >= this.#expected.length
    await waitFor(() => isLongEnough() || hasEnded(), { deadline: DEADLINE, what: lines })
    this.assertNoNewOutput()
  }

  assertNoNewOutput() {
    assert.equal(this.#screen(), this.#expected, this.stderr)
  }

  /** The prompt ends without a line break, which in a terminal comes from the echo of the Enter key. */
  #screen() {
    return this.stdout.replace(/(Press Enter to buy it\.)\n?/, '$1\n')
  }

  pressEnter() {
    this.process.stdin.write('\n')
  }

  /** Checks the last line, and that the process ends by itself. It prints nothing to stderr, except for `warning`. */
  async assertEndsWith(line, warning) {
    await this.waitForOutput(`${line}\n`)
    assert.deepEqual(await withTimeout(DEADLINE, this.ended, 'the buyer'), [0, null], this.stderr)
    this.assertNoNewOutput()

    if (warning) assert.ok(this.stderr.includes(warning), this.stderr)
    else assert.equal(this.stderr, '')
  }
}

/** Does what the next code block of the page says. */
class Reader {
  blocks = [...page.matchAll(/^```(\w+)\n([\s\S]*?)^```$/gm)].map(([, language, text]) => ({ language, text }))
  /** The servers, by their port on the page. */
  #servers = new Map()
  #running = new Set()

  constructor(t, folder) {
    this.t = t
    this.folder = folder
  }

  next(language) {
    const block = this.blocks.shift()
    assert.equal(block.language, language, block.text)
    return block.text
  }

  withRealPorts(text) {
    return text.replaceAll(/localhost:(\d+)/g, (_, port) => `localhost:${this.#servers.get(port).port}`)
  }

  saveFile() {
    const code = this.next('js')
    fs.writeFileSync(path.join(this.folder, code.match(/^\/\/ (.*)/)[1]), withPatientTimeouts(this.withRealPorts(code)))
  }

  #nextCommand() {
    const [, command, output] = this.next('console').match(/^\$ (.*)\n([\s\S]*)/)
    return { command, output }
  }

  runCommand() {
    const { command, output } = this.#nextCommand()
    assert.equal(execSync(command, { cwd: this.folder, encoding: 'utf8' }), output)
  }

  async startBuyer() {
    const { command, output } = this.#nextCommand()
    const [program, ...args] = command.split(' ')
    assert.equal(program, 'node')

    const buyer = new Buyer(args, this.folder)
    this.t.after(() => buyer.process.kill('SIGKILL'))
    await buyer.waitForOutput(output)
    return buyer
  }

  /** Starts and kills servers. `pause` is the time that the reader takes between two commands. */
  async manageServers({ pause = 0 } = {}) {
    const withDocker = []

    for (const line of this.next('sh').trim().split('\n')) {
      const started = line.match(/^redis-server --port (\d+) --save "" --daemonize yes$/)?.[1]
      if (started) {
        if (this.#running.size > 0) await sleep(pause)
        const server = await RedisServer.start()
        this.t.after(() => server.stop())
        this.#servers.set(started, server)
        this.#running.add(server)
        withDocker.push(`docker run -d --rm --name redis-${started} -p 127.0.0.1:${started}:6379 redis\n`)
      } else {
        const [, port] = line.match(/^redis-cli -p (\d+) shutdown nosave$/)
        await this.#servers.get(port).kill()
        this.#running.delete(this.#servers.get(port))
        withDocker.push(`docker kill redis-${port}\n`)
      }
    }

    assert.equal(this.next('sh'), withDocker.join(''))
  }

  /** Sends a command to every server that is running. */
  ask(...command) {
    return Promise.all([...this.#running].map((server) => server.command(...command)))
  }

  /** Waits until a buyer has been refused the lock, and has joined its queue. */
  waitForWaiter() {
    const isQueued = async () => (await this.ask('EXISTS', `${KEY}:quorlock:queue`)).includes(1)
    return waitFor(isQueued, { deadline: DEADLINE })
  }

  /**
   * Stands for the five seconds that the page tells the reader to wait. By then, every server has the lock, and a
   * membership record that names all three as voters, which is what lets the next process trust them.
   */
  waitUntilAllServersVote() {
    const namesThreeVoters = (records) => records.some((record) => /\/\w+,\w+,\w+\//.test(record))
    const areRecorded = async () => (await this.ask('HKEYS', ':quorlock:nodes')).every(namesThreeVoters)
    const haveLock = async () => !(await this.ask('EXISTS', KEY)).includes(0)
    return waitFor(async () => (await areRecorded()) && (await haveLock()), { deadline: DEADLINE })
  }
}

async function createShop(reader) {
  // The workspace has the package as npm installs it.
  assert.match(reader.next('sh'), /^npm init -y\nnpm install quorlock$/m)
  reader.saveFile()
  reader.saveFile()
}

async function sellTwice(reader) {
  const alice = await reader.startBuyer()
  const bob = await reader.startBuyer()

  alice.pressEnter()
  await alice.assertEndsWith(quoted('Sold to Alice.'))
  bob.pressEnter()
  await bob.assertEndsWith(quoted('Sold to Bob.'))
  reader.runCommand()
}

async function addLock(reader) {
  await reader.manageServers()
  reader.saveFile()
  reader.saveFile()
  reader.runCommand()

  const alice = await reader.startBuyer()
  const bob = await reader.startBuyer()
  await reader.waitForWaiter()
  bob.assertNoNewOutput()

  alice.pressEnter()
  await alice.assertEndsWith(quoted('Sold to Alice.'))
  await bob.assertEndsWith(quoted('Sold out.'))
  reader.runCommand()
}

async function killHolder(reader) {
  reader.runCommand()
  const alice = await reader.startBuyer()
  const bob = await reader.startBuyer()
  await reader.waitForWaiter()
  await sleep(TTL + 500) // Without renewal, Alice's lock would expire in this time.
  bob.assertNoNewOutput()

  const holder = await reader.ask('GET', KEY)
  const askedAt = performance.now()
  const [remaining] = await reader.ask('PTTL', KEY)
  assert.ok(remaining > 0 && remaining <= TTL + 100, `the lock lasts for ${remaining} ms`)
  alice.process.kill('SIGINT')
  assert.deepEqual(await withTimeout(DEADLINE, alice.ended, 'Alice'), [null, 'SIGINT'])

  await bob.waitForOutput(reader.next('console'))
  assert.ok(performance.now() - askedAt >= remaining - 100, 'Bob had to wait for the lock to expire')
  assert.notDeepEqual(await reader.ask('GET', KEY), holder)
  bob.pressEnter()
  await bob.assertEndsWith(quoted('Sold to Bob.'))
}

const refusedWarning = (reader) => reader.withRealPorts(quoted('localhost:6401 refused the connection'))

async function killOneOfThree(reader) {
  // The restart guard has an exception for servers that start within two seconds, on which the page must not rely.
  await reader.manageServers({ pause: 3100 })
  reader.saveFile()
  reader.runCommand()

  const alice = await withoutQuarantine(reader.startBuyer())
  await reader.waitUntilAllServersVote()
  await reader.manageServers()
  const bob = await reader.startBuyer()
  await waitFor(() => bob.stderr.includes(refusedWarning(reader)), { deadline: DEADLINE })
  await sleep(TTL + 500) // Without renewal, Alice's lock would expire in this time.
  bob.assertNoNewOutput()

  alice.pressEnter()
  await alice.assertEndsWith(quoted('Sold to Alice.'))
  await withoutQuarantine(bob.assertEndsWith(quoted('Sold out.'), refusedWarning(reader)))
  reader.runCommand()
}

/** A quarantine would keep the buyer waiting until the servers are a minute old. */
function withoutQuarantine(step) {
  return withTimeout(30_000, step, 'the first lock of a new process')
}

async function loseMajority(reader) {
  reader.runCommand()
  const alice = await withoutQuarantine(reader.startBuyer())
  await reader.manageServers()
  await alice.waitForOutput(reader.next('console'))

  alice.pressEnter()
  await alice.assertEndsWith(reader.next('console').trim(), refusedWarning(reader))
  assert.equal(fs.readFileSync(path.join(reader.folder, 'orders.txt'), 'utf8'), '')
}

test('following the tutorial step by step produces exactly the output that it shows', async (t) => {
  const { folder } = makeWorkspace()
  const reader = new Reader(t, folder)

  await createShop(reader)
  await sellTwice(reader)
  await addLock(reader)
  await killHolder(reader)
  await killOneOfThree(reader)
  await loseMajority(reader)
  await reader.manageServers()

  assert.deepEqual(reader.blocks, [])
  assert.deepEqual(await reader.ask('PING'), [], 'no server is left running')
})
