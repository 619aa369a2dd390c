// Controls one process of a service. The service reports with process.send() that it is listening on PORT.

import { Child } from '../../testbed/child.js'
import { freePort } from '../../testbed/ports.js'

const LIMIT_MS = 120_000 // for startup and shutdown, even on a very slow machine

export class Application {
  #main
  #env
  #child
  #gone = new AbortController()
  port = 0

  constructor(main, env) {
    this.#main = main
    this.#env = env
  }

  get pid() {
    return this.#child.pid
  }

  /** Aborts when the process is paused or killed, so that its clients can retry with another one. */
  get gone() {
    return this.#gone.signal
  }

  get url() {
    return `http://127.0.0.1:${this.port}`
  }

  get output() {
    return `${this.#child.stdout}${this.#child.stderr}`
  }

  /** Starts the process, or restarts it on the same port after it was killed or stopped. */
  async launch() {
    this.port ||= await freePort()
    this.#child = new Child(this.#main, { env: { ...this.#env, PORT: this.port } })
    await this.#child.message(undefined, LIMIT_MS)
    this.#gone = new AbortController()
  }

  /** SIGSTOP: the process does nothing, and keeps its connections open. */
  pause() {
    this.#child.kill('SIGSTOP')
    this.#gone.abort()
  }

  resume() {
    this.#child.kill('SIGCONT')
    this.#gone = new AbortController()
  }

  /** SIGKILL: the process finishes nothing and releases no lock. */
  async kill() {
    await this.#child.stop()
    this.#gone.abort()
  }

  /** SIGTERM: the process shuts down gracefully. Resolves with its exit code, or the signal that ended it. */
  async stop() {
    if (!this.#child) return undefined
    const limit = setTimeout(() => this.#child.kill(), LIMIT_MS)
    this.#child.kill('SIGTERM')
    const { code, signal } = await this.#child.ended
    clearTimeout(limit)
    return code ?? signal
  }
}
