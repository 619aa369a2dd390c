'use strict'

// Runs a real redis-server on a free port, in its own temporary folder. The server ends with stop(), or when this
// process exits or is interrupted.

const { spawn, spawnSync } = require('node:child_process')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { once } = require('node:events')
const { exitOnInterruption } = require('./interruption')
const { RespClient } = require('./resp')
const { freePort } = require('./ports')
const { waitFor } = require('./wait')

const BINARY = process.env.QUORLOCK_TEST_REDIS_SERVER || 'redis-server'
/** The `redis-cli` that belongs to the server binary. */
const REDIS_CLI = BINARY.replace(/server$/, 'cli')
const running = new Set()

process.on('exit', () => {
  for (const server of running) server.destroy()
})

class RedisServer {
  #child
  #admin
  #options
  #usesSocket
  #shouldBeRunning = false

  constructor(options) {
    exitOnInterruption()
    this.#options = options
    this.port = options.port
    this.dir = fs.mkdtempSync(path.join(os.tmpdir(), 'quorlock-redis-'))
    this.socket = path.join(this.dir, 'redis.sock')
    // Node.js cannot connect to a unix socket on Windows. A server with TLS has no plain port to use instead.
    this.#usesSocket = process.platform !== 'win32' || Boolean(options.tls)
  }

  /**
   * Starts a server that always allows DEBUG and CONFIG SET dir. The options are `port`, `appendonly`, `password`
   * (requirepass), `aclfile` (the file's contents), `replicaOf` (a port), `tls` (`{ ca, cert, key, clientAuth }`, with
   * file paths), `env` (added to ours), `config` (the contents of a configuration file) and `args` (extra command-line
   * arguments).
   */
  static async start(options = {}) {
    let failure
    for (let tries = 0; tries < 3; tries++) {
      const server = new RedisServer({ ...options, port: options.port ?? (await freePort()) })
      try {
        await server.launch()
        return server
      } catch (error) {
        server.destroy()
        failure = error
        if (options.port) break
      }
    }
    throw failure
  }

  get url() {
    return `redis://127.0.0.1:${this.port}`
  }

  get pid() {
    return this.#child?.pid
  }

  #args(extra) {
    const { appendonly, password, aclfile, replicaOf, tls, config, args = [] } = this.#options
    const argv = [
      ...(config === undefined ? [] : [this.#write('redis.conf', config)]),
      ...['--bind', '127.0.0.1', '--dir', this.dir, '--save', '', '--daemonize', 'no'],
      ...(this.#usesSocket ? ['--unixsocket', this.socket] : []),
      ...['--appendonly', appendonly ? 'yes' : 'no'],
    ]
    // Older servers refuse these options.
    if (!isBeforeRedis7()) argv.push('--enable-debug-command', 'yes', '--enable-protected-configs', 'yes')
    if (tls) {
      argv.push('--port', '0', '--tls-port', this.port, '--tls-ca-cert-file', tls.ca, '--tls-cert-file', tls.cert)
      argv.push('--tls-key-file', tls.key, '--tls-auth-clients', tls.clientAuth ? 'yes' : 'no')
    } else {
      argv.push('--port', this.port)
    }
    // The server writes before it replies, so a kill loses nothing. Only a power cut would. With `everysec`, a busy
    // disk may delay the write.
    if (appendonly) argv.push('--appendfsync', 'no')
    if (password) argv.push('--requirepass', password)
    if (aclfile) argv.push('--aclfile', this.#write('users.acl', aclfile))
    if (replicaOf) argv.push('--replicaof', '127.0.0.1', replicaOf)
    return [...argv, ...args, ...extra].map(String)
  }

  #write(name, text) {
    const file = path.join(this.dir, name)
    fs.writeFileSync(file, text)
    return file
  }

  /**
   * Starts the process and resolves once it replies to PING. It can also restart a killed server on the same port, with
   * extra `args` for that run. If `loading` is set, a LOADING reply counts as ready.
   */
  async launch({ args = [], loading = false } = {}) {
    fs.mkdirSync(this.dir, { recursive: true })
    fs.rmSync(this.socket, { force: true })
    let output = ''
    const env = { ...process.env, ...this.#options.env }
    const child = spawn(BINARY, this.#args(args), { env, stdio: ['ignore', 'pipe', 'pipe'] })
    this.#child = child
    this.#shouldBeRunning = true
    running.add(this)
    const captureOutput = (chunk) => {
      output = (output + chunk).slice(-4000)
    }
    child.stdout.on('data', captureOutput)
    child.stderr.on('data', captureOutput)
    let failure
    child.once('exit', (code, signal) => {
      // Log an unexpected exit, because it makes tests fail with misleading errors.
      if (this.#shouldBeRunning)
        console.error(`redis-server on port ${this.port} ended (${code ?? signal}):\n${output}`)
    })
    child.once('error', (error) => {
      failure = error
    })
    // Neither the process nor its pipes keep a finished test file alive.
    for (const handle of [child, child.stdout, child.stderr]) handle.unref()
    await waitFor(
      async () => {
        if (failure) return true
        if (child.exitCode !== null) return true
        const reply = await this.command('PING').catch((error) => error.message)
        return reply === 'PONG' || (loading && reply.startsWith('LOADING'))
      },
      { deadline: 60_000, every: 3, what: `redis-server on port ${this.port} answers` },
    )
    if (failure) throw failure
    if (child.exitCode !== null) throw new Error(`redis-server ended with ${child.exitCode}:\n${output}`)
  }

  /**
   * Sends a command directly, bypassing proxies and TLS. It uses the unix socket, or the server's TCP port on Windows.
   */
  async command(...argv) {
    let admin = await this.#connect()
    if (admin.closed) {
      this.#disconnect()
      admin = await this.#connect()
    }
    return admin.command(...argv)
  }

  /**
   * Resolves with the ID of the lock that holds `key`, without the process details, or with null if the key is free.
   */
  async getLockId(key) {
    const value = await this.command('GET', key)
    return value?.split(' ')[0] ?? null
  }

  /** How often the server has executed these commands (lower-case names) since its start or CONFIG RESETSTAT. */
  async countCalls(...names) {
    const text = await this.command('INFO', 'commandstats')
    return names.reduce(
      (sum, name) => sum + Number(text.match(new RegExp(`cmdstat_${name}:calls=(\\d+)`))?.[1] ?? 0),
      0,
    )
  }

  /** How many connections have a name that contains `text`. From 7.2 on, a line repeats the name as `lib-name`. */
  async countConnections(text) {
    const list = await this.command('CLIENT', 'LIST')
    return [...list.matchAll(/ name=(\S*)/g)].filter(([, name]) => name.includes(text)).length
  }

  /** Waits until the server reports an uptime of at least this many seconds. */
  async waitForUptime(seconds) {
    const readUptime = async () => Number(/uptime_in_seconds:(\d+)/.exec(await this.command('INFO', 'server'))[1])
    await waitFor(async () => (await readUptime()) >= seconds, { deadline: seconds * 10_000, every: 100 })
  }

  #connect() {
    const address = this.#usesSocket ? { path: this.socket } : { port: this.port }
    this.#admin ??= RespClient.connect({ ...address, password: this.#options.password }).then(
      (client) => client.unref(),
      (error) => {
        this.#admin = undefined
        throw error
      },
    )
    return this.#admin
  }

  #disconnect() {
    this.#admin?.then((client) => client.close()).catch(() => {})
    this.#admin = undefined
  }

  /** Sends SIGSTOP. The kernel still accepts connections and data, but the server answers nothing. */
  pause() {
    process.kill(this.pid, 'SIGSTOP')
  }

  /** Sends SIGCONT. */
  resume() {
    process.kill(this.pid, 'SIGCONT')
  }

  /** Makes a snapshot fail by removing its folder. The server then answers writes with MISCONF until healSnapshot(). */
  async failSnapshot() {
    const gone = path.join(this.dir, 'gone')
    fs.mkdirSync(gone)
    await this.command('CONFIG', 'SET', 'save', '3600 100000')
    await this.command('CONFIG', 'SET', 'dir', gone)
    fs.rmdirSync(gone)
    await this.command('BGSAVE')
    await waitFor(async () => /rdb_last_bgsave_status:err/.test(await this.command('INFO', 'persistence')))
  }

  /** Lets the server write again after failSnapshot(). */
  async healSnapshot() {
    await this.command('CONFIG', 'SET', 'dir', this.dir)
    await this.command('CONFIG', 'SET', 'save', '')
  }

  /** Sends SIGKILL and waits until the process is gone. */
  async kill() {
    this.#shouldBeRunning = false
    this.#disconnect()
    const child = this.#child
    if (!child || child.exitCode !== null || child.signalCode !== null) return
    child.ref()
    const gone = once(child, 'exit')
    child.kill('SIGKILL')
    await gone
  }

  /** Kills the server and starts it on the same port. Without `appendonly` it comes back empty. */
  async restart() {
    await this.kill()
    await this.launch()
  }

  /** Ends the server and removes its folder. */
  async stop() {
    await this.kill()
    this.destroy()
  }

  /** Like stop(), but without waiting, for the exit of this process. */
  destroy() {
    this.#shouldBeRunning = false
    running.delete(this)
    this.#disconnect()
    this.#child?.kill('SIGKILL')
    fs.rmSync(this.dir, { recursive: true, force: true, maxRetries: 3 })
  }
}

let version
/** Returns the cached output of `--version`. It is empty if the binary cannot run, and launch() then reports why. */
function getVersionLine() {
  version ??= spawnSync(BINARY, ['--version'], { encoding: 'utf8' }).stdout ?? ''
  return version
}

/** Returns the reason to skip tests that need a server, or false if they can run. They are never skipped in CI. */
const getRedisSkipReason = () =>
  !process.env.CI &&
  getVersionLine() === '' &&
  `${BINARY} was not found; "npm run setup -- redis" says how to install it`

const isBeforeRedis7 = () => /Redis server v=[0-6]\./.test(getVersionLine())

/** Whether the server was built with TLS. Only then does it look for the certificate and complain. */
function hasTls() {
  const args = ['--port', '0', '--tls-port', '1', '--tls-cert-file', path.join(os.devNull, 'none')]
  const { stdout, stderr } = spawnSync(BINARY, args, { encoding: 'utf8', timeout: 10_000 })
  return /certificate|configure TLS/i.test(`${stdout}${stderr}`)
}

module.exports = { REDIS_CLI, RedisServer, hasTls, isBeforeRedis7, getVersionLine, getRedisSkipReason }
