// Runs a child process. A command with a timeout gets its own process group, so that the timeout also kills its
// descendants.

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { root } from './addon.mjs'

const killGraceMs = 5000
const interruptions = ['SIGHUP', 'SIGINT', 'SIGTERM']

/**
 * Resolves with `{ code, output, timedOut }` and never rejects. If the program cannot be started, the code is 127. With
 * `stream`, the child inherits stdout and stderr, so `output` is empty. With `errors`, it inherits only stderr.
 */
export async function runCommand(command, args, options = {}) {
  const { cwd = root, env = {}, stream = false, errors = stream, timeoutMs = 0 } = options
  const isWindows = process.platform === 'win32'
  const grouped = timeoutMs > 0 && !isWindows
  const child = spawn(command, args, {
    cwd,
    env: { ...process.env, ...env },
    stdio: ['ignore', stream ? 'inherit' : 'pipe', errors ? 'inherit' : 'pipe'],
    detached: grouped,
    // npm and npx are .cmd files on Windows, which only a shell can start.
    shell: isWindows && ['npm', 'npx'].includes(command),
  })
  const chunks = []
  child.stdout?.on('data', (chunk) => chunks.push(chunk))
  child.stderr?.on('data', (chunk) => chunks.push(chunk))

  const kill = (signal) => {
    if (!grouped) return void child.kill(signal)
    try {
      process.kill(-child.pid, signal)
    } catch (error) {
      // ESRCH means that the process group has already exited.
      if (error.code !== 'ESRCH') throw error
    }
  }
  let interrupted = false
  const onSignal = (signal) => {
    interrupted = true
    // The terminal already delivers Ctrl-C to children in our own process group.
    if (grouped || signal !== 'SIGINT') kill(signal)
  }
  for (const signal of interruptions) process.on(signal, onSignal)

  // In a test that has started servers, an earlier listener exits before ours can pass the signal on.
  const onExit = () => {
    if (!interrupted) kill('SIGTERM')
  }
  process.on('exit', onExit)

  let timedOut = false
  let killTimer
  const onTimeout = () => {
    timedOut = true
    kill('SIGTERM')
    killTimer = setTimeout(kill, killGraceMs, 'SIGKILL')
  }
  const timeoutTimer = timeoutMs > 0 ? setTimeout(onTimeout, timeoutMs) : undefined

  try {
    const [code] = await once(child, 'close')
    if (interrupted) process.exit(130)
    return { code: code ?? 1, output: Buffer.concat(chunks).toString(), timedOut }
  } catch (error) {
    return { code: 127, output: `${command}: ${error.message}\n`, timedOut: false }
  } finally {
    clearTimeout(timeoutTimer)
    clearTimeout(killTimer)
    for (const signal of interruptions) process.off(signal, onSignal)
    process.off('exit', onExit)
  }
}
