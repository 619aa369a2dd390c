'use strict'

// Runs a script in a child process and exchanges IPC messages with it. The `ended` promise resolves with the exit
// status and output. Any child that is still running is killed when this process exits.

const { fork } = require('node:child_process')
const { once } = require('node:events')
const { waitFor } = require('./wait')

const running = new Set()
process.on('exit', () => {
  for (const child of running) child.kill('SIGKILL')
})

class Child {
  #messages = []
  #exited = false

  /** Options: `args` for the script, `execArgv` for node, `env` (added to ours), `cwd`. */
  constructor(script, { args = [], execArgv = [], env = {}, cwd = undefined } = {}) {
    this.stdout = ''
    this.stderr = ''
    this.process = fork(script, args.map(String), {
      execArgv,
      cwd,
      env: { ...process.env, ...env },
      stdio: ['ignore', 'pipe', 'pipe', 'ipc'],
    })
    running.add(this.process)
    this.process.on('message', (message) => this.#messages.push(message))
    this.process.stdout.on('data', (chunk) => {
      this.stdout += chunk
    })
    this.process.stderr.on('data', (chunk) => {
      this.stderr += chunk
    })
    // 'close' comes after the last byte of both pipes, 'exit' may come before it.
    this.ended = once(this.process, 'close').then(([code, signal]) => {
      this.#exited = true
      running.delete(this.process)
      return { code, signal, stdout: this.stdout, stderr: this.stderr }
    })
  }

  get pid() {
    return this.process.pid
  }

  send(message) {
    this.process.send(message)
  }

  /** Waits for the first unread message that satisfies `matches`, and removes it from the queue. */
  async message(matches = () => true, deadline = 20_000) {
    const find = () => this.#messages.findIndex(matches)
    await waitFor(() => find() >= 0 || this.#exited, { deadline, every: 2, what: 'a message of the child' })
    if (find() < 0) throw new Error(`the child process ended before it sent the expected message: ${this.stderr}`)
    return this.#messages.splice(find(), 1)[0]
  }

  kill(signal = 'SIGKILL') {
    this.process.kill(signal)
  }

  /** Kills the process if it still runs, and waits for its end. */
  async stop() {
    this.process.kill('SIGKILL')
    await this.ended
  }
}

module.exports = { Child }
