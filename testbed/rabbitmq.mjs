// A RabbitMQ broker on loopback, with all its files in a temporary folder. It ends with stop(), or when this process exits.

import { execFile, spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { delimiter, join } from 'node:path'
import { promisify } from 'node:util'
import { exitOnInterruption } from './interruption.js'
import { freePort } from './ports.js'
import { isRabbitmqInstalled, RABBITMQ_FOLDER } from './programs.mjs'
import { waitFor } from './wait.js'

const START_LIMIT_MS = 300_000
const COMMAND_LIMIT_MS = 120_000

/** Without these flags, Erlang spins on every core while it waits. */
const NO_SPINNING = '+S 1 +sbwt none +sbwtdcpu none +sbwtdio none'

/** Resolves with the broker's `url`, with `stop`, and with `runShell`, in whose commands `rabbitmqctl` leads to it. */
export async function startRabbitmq() {
  if (!isRabbitmqInstalled()) throw new Error('RabbitMQ is not installed. Run: npm run setup -- rabbitmq')

  const folder = mkdtempSync(join(tmpdir(), 'quorlock-rabbitmq-'))
  const port = await freePort()
  const env = await configure(folder, port)
  const children = []
  let output = ''

  // rabbitmq-server is a script, so only ending its whole group ends the broker.
  function launch(program, args = []) {
    const child = spawn(program, args, { env, cwd: folder, detached: true, stdio: ['ignore', 'pipe', 'pipe'] })
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (chunk) => {
        output += chunk
      })
    }
    children.push(child)
    return once(child, 'spawn')
  }

  const isRunning = ({ pid, exitCode, signalCode }) => pid !== undefined && exitCode === null && signalCode === null

  function stop() {
    process.off('exit', stop)
    for (const child of children.filter(isRunning)) process.kill(-child.pid, 'SIGKILL')
    rmSync(folder, { recursive: true, force: true, maxRetries: 20, retryDelay: 50 })
  }
  // The broker has a process group of its own, which the terminal's signals do not reach.
  exitOnInterruption()
  process.on('exit', stop)

  const runShell = (command) => promisify(execFile)('sh', ['-c', command], { env, timeout: COMMAND_LIMIT_MS })

  try {
    // Unless Erlang's port mapper is running already, the broker starts one that outlives it.
    await launch('epmd', ['-address', '127.0.0.1'])
    await waitFor(() => runShell('epmd -names'), { what: 'epmd answers' })

    await launch('rabbitmq-server')
    const isReady = () => output.includes('Starting broker... completed')
    await waitFor(() => isReady() || !children.every(isRunning), { deadline: START_LIMIT_MS, every: 100 })
    if (!isReady()) throw new Error('it has ended')
  } catch (error) {
    stop()
    throw new Error(`RabbitMQ did not start: ${error.message}\n${output}`, { cause: error })
  }

  return { url: `amqp://127.0.0.1:${port}`, runShell, stop }
}

/** Writes the broker's configuration, and returns the environment that it shares with `rabbitmqctl`. */
async function configure(folder, port) {
  const configFile = join(folder, 'rabbitmq.conf')
  writeFileSync(configFile, `listeners.tcp.1 = 127.0.0.1:${port}\ndistribution.listener.interface = 127.0.0.1\n`)

  const programs = ['lib/rabbitmq/sbin', 'bin'].map((name) => join(RABBITMQ_FOLDER, name))
  return {
    PATH: [...programs, process.env.PATH].join(delimiter),
    LANG: 'C.UTF-8',
    HOME: folder,
    ERL_EPMD_PORT: await freePort(),
    RABBITMQ_DIST_PORT: await freePort(),
    RABBITMQ_NODENAME: 'test@localhost',
    RABBITMQ_CONFIG_FILE: configFile,
    RABBITMQ_ENABLED_PLUGINS_FILE: join(folder, 'enabled_plugins'),
    RABBITMQ_MNESIA_BASE: folder,
    RABBITMQ_LOG_BASE: folder,
    RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS: NO_SPINNING,
    RABBITMQ_CTL_ERL_ARGS: `${NO_SPINNING} -kernel inet_dist_use_interface {127,0,0,1}`, // rabbitmqctl listens too
  }
}
