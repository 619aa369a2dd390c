// Runs a server as a child process in its own temporary directory, until stop() is called, or this process exits or is
// interrupted.

import { execFileSync, spawn } from 'node:child_process'
import { once } from 'node:events'
import { chownSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { exitOnInterruption } from './interruption.js'
import { findProgram } from './programs.mjs'

const START_LIMIT_MS = 60_000
const OUTPUT_KEPT = 4000 // characters, for the message of a server that does not start
const READY = /ready (to accept|for) connections/i // the first is from Redis and Postgres, the second from MariaDB

export class Server {
  #owner = getUnprivilegedUser()
  #children = new Set()
  #stopSignal
  #end = () => this.#destroy()

  constructor(name, stopSignal) {
    exitOnInterruption()
    this.name = name
    this.#stopSignal = stopSignal
    // Only its owner can enter the folder, so nobody else reaches the socket inside.
    this.folder = mkdtempSync(join(tmpdir(), `quorlock-${name}-`))
    process.on('exit', this.#end)
    if (this.#owner) chownSync(this.folder, this.#owner.uid, this.#owner.gid)
  }

  /**
   * Calls `launch` with a new Server, and expects the url from it. Resolves with `{ url, stop() }`. If `launch` fails,
   * everything that it has started is stopped.
   */
  static async start(name, launch, { stopSignal = 'SIGKILL' } = {}) {
    const server = new Server(name, stopSignal)
    try {
      return { url: await launch(server), stop: () => server.stop() }
    } catch (error) {
      await server.stop()
      throw error
    }
  }

  path(name) {
    return join(this.folder, name)
  }

  /** Runs a program to completion, and rejects if it fails. */
  async run(program, args) {
    const { child, tail } = this.#spawn(program, args)
    const [code, signal] = await once(child, 'close')
    if (code !== 0) throw new Error(`${program} ended with ${code ?? signal}:\n${tail()}`)
  }

  /** Starts a long-running program, and resolves with its process once the output matches `isReady`. */
  async serve(program, args, isReady = READY) {
    const { child, tail } = this.#spawn(program, args)
    const { promise: ready, resolve, reject } = Promise.withResolvers()
    const checkReady = () => isReady.test(tail()) && resolve()
    child.stdout.on('data', checkReady)
    child.stderr.on('data', checkReady)
    child.once('error', reject)
    child.once('close', (code, signal) => reject(new Error(`${program} ended with ${code ?? signal}:\n${tail()}`)))
    const onTimeout = () => reject(new Error(`${program} was not ready within ${START_LIMIT_MS} ms:\n${tail()}`))
    const limit = setTimeout(onTimeout, START_LIMIT_MS)
    await ready.finally(() => clearTimeout(limit))
    return child
  }

  #spawn(program, args) {
    const path = findProgram(program)
    if (!path) throw new Error(`${program} was not found: install ${this.name} with your package manager`)
    // The other user may have no access to the current folder of this process.
    const child = spawn(path, args, { ...this.#owner, cwd: this.folder, stdio: ['ignore', 'pipe', 'pipe'] })
    this.#children.add(child)
    child.once('close', () => this.#children.delete(child))
    child.once('error', () => this.#children.delete(child))
    let output = ''
    for (const stream of [child.stdout, child.stderr]) {
      stream.on('data', (chunk) => {
        output = (output + chunk).slice(-OUTPUT_KEPT)
      })
    }
    return { child, tail: () => output.trim() }
  }

  async stop() {
    await Promise.all(
      [...this.#children].map((child) => {
        const ended = once(child, 'close')
        child.kill(this.#stopSignal)
        return ended
      }),
    )
    this.#destroy()
  }

  /** Cleans up synchronously, so that it also works in an exit handler. */
  #destroy() {
    process.off('exit', this.#end)
    for (const child of this.#children) child.kill(this.#stopSignal)
    rmSync(this.folder, { recursive: true, force: true, maxRetries: 20, retryDelay: 50 })
  }
}

/** Databases refuse to run as root, so root starts them as the user nobody. */
function getUnprivilegedUser() {
  if (process.getuid?.() !== 0) return undefined
  const id = (option) => Number(execFileSync('id', [option, 'nobody'], { encoding: 'utf8' }))
  return { uid: id('-u'), gid: id('-g') }
}
