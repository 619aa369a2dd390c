// What the tests of applications share. They run in a temporary project, so a variable says where testbed/ is.

import 'reflect-metadata'
import { strict as assert } from 'node:assert'
import { createRequire } from 'node:module'
import { dirname, join } from 'node:path'
import type { TestContext } from 'node:test'
import { pathToFileURL } from 'node:url'
import { type INestApplicationContext, Module, type ModuleMetadata } from '@nestjs/common'
import { NestApplicationContext, NestFactory } from '@nestjs/core'
import type { Redlock } from 'quorlock'

const folder = process.env.QUORLOCK_TEST_TESTBED ?? ''
const load = createRequire(join(folder, 'support.js'))

export const nest = Number(process.env.QUORLOCK_TEST_NEST)

/** Whether a global module shuts down before the modules that it injects from, as it does in Nest 12.8. */
export const ordersByInjection = 'prioritizeGlobalModules' in NestApplicationContext.prototype

export const { waitFor, withTimeout, blockEventLoop } = load('./wait.js') as {
  waitFor: (condition: () => unknown, options?: { what?: string; deadline?: number }) => Promise<unknown>
  withTimeout: <T>(ms: number, promise: Promise<T>) => Promise<T>
  blockEventLoop: (ms: number) => void
}

/** The timeouts for real servers, unless the test is about one of them. */
export const { PATIENT } = load('../__test__/helpers/timeouts.js') as {
  PATIENT: { nodeTimeout: number; connectTimeout: number }
}

export const { freePort } = load('./ports.js') as { freePort: () => Promise<number> }

export interface Server {
  url: string
  port: number
  pause(): void
  resume(): void
  restart(): Promise<void>
  kill(): Promise<void>
  command(...words: string[]): Promise<unknown>
}

export async function servers(t: TestContext, count = 3): Promise<Server[]> {
  const { Cluster } = load('./cluster.js')
  const cluster = await Cluster.start(count)
  t.after(() => cluster.stop())
  return cluster.servers
}

/** The three primaries of a Redis Cluster whose shards keep working without each other. */
export async function shards(t: TestContext): Promise<Server[]> {
  const { startSharded } = load('../__test__/helpers/topologies.js')
  const { servers } = await startSharded(t, { args: ['--cluster-require-full-coverage', 'no'] })
  return servers.slice(0, 3)
}

interface Child {
  send(message: unknown): void
  message(matches?: (message: string) => boolean, deadline?: number): Promise<string>
  stop(): Promise<unknown>
}

/** Runs another file of this folder in a process of its own. */
export function startScript(t: TestContext, name: string): Child {
  const { Child } = load('./child.js')
  const child = new Child(join(dirname(process.argv[1] ?? ''), name))
  t.after(() => child.stop())
  return child
}

/** A Postgres, on a unix socket in the folder `host`. */
export async function postgres() {
  const file = join(folder, 'postgres.mjs')
  const { startPostgres } = await import(pathToFileURL(file).href)
  const { url, stop }: { url: string; stop: () => Promise<void> } = await startPostgres()
  const host = new URL(url.replace('@/', '@localhost/')).searchParams.get('host') as string
  return { options: { host, user: 'example', database: 'postgres' }, stop }
}

/** The `require` of the application. */
export const required = createRequire(join(process.cwd(), 'app.js'))

/** Loads a package that only some versions of Nest have beside them, and that therefore cannot be imported. */
export const requireBesideNest = createRequire(join(process.env.QUORLOCK_TEST_NEST_PACKAGES ?? '', 'package.json'))

/** What `require` gives after its cache was emptied, or from a second installation. */
export function anotherCopy<T>(name: string): T {
  const folder = dirname(required.resolve('quorlock/package.json'))
  for (const file of Object.keys(required.cache)) if (file.startsWith(folder)) delete required.cache[file]
  return required(name)
}

let memories = 0
/** Lock servers that no other test uses. */
export const memory = () => `memory:${++memories}`

let modules = 0
export function moduleOf(metadata: ModuleMetadata) {
  const made = { [`App${++modules}`]: class {} }[`App${modules}`] as new () => object
  Module(metadata)(made)
  return made
}

/** Silent, and closed after the test. */
export async function start(t: TestContext, metadata: ModuleMetadata): Promise<INestApplicationContext> {
  const app = await NestFactory.createApplicationContext(moduleOf(metadata), { logger: false, abortOnError: false })
  t.after(() => app.close())
  return app
}

/** What a promise rejects with. */
// biome-ignore lint/suspicious/noExplicitAny: an error may have any properties
export const failureOf = (promise: Promise<unknown>): Promise<any> =>
  promise.then(
    () => assert.fail('it did not fail'),
    (error) => error,
  )

/** A provider that makes the start of its application fail. */
export class FailingStart {
  onModuleInit() {
    throw new Error('half-way')
  }
}

/** Whether the application has begun to close and refuses every lock. */
export const isRefusing = (redlock: Pick<Redlock, 'tryAcquire'>) =>
  redlock.tryAcquire('other', 1000).then(
    (lock) => lock?.release().then(() => false),
    ({ code }) => code === 'ERR_REDLOCK_CLOSED',
  )

/** A promise, and the function that resolves it. */
export function createDeferred() {
  let resolve = () => {}
  const promise = new Promise<void>((resolvePromise) => {
    resolve = resolvePromise
  })
  return { promise, resolve }
}

/** A logger that remembers. */
export class Recorder {
  lines: string[] = []
  #add(level: string, message: unknown, context: unknown) {
    this.lines.push(`${level} [${context}] ${message}`)
  }
  log(message: unknown, context?: unknown) {
    this.#add('log', message, context)
  }
  warn(message: unknown, context?: unknown) {
    // Nest 10 warns whenever a module takes 10 ms to serialize, which only shows that the machine is busy.
    if (context === 'ModuleTokenFactory') return
    this.#add('warn', message, context)
  }
  error(message: unknown, context?: unknown) {
    this.#add('error', message, context)
  }
  debug(message: unknown, context?: unknown) {
    this.#add('debug', message, context)
  }
  /** The warnings and errors. */
  get problems() {
    return this.lines.filter((line) => /^(warn|error) /.test(line))
  }
  /** The lines about locks. An application may log others here. */
  get ours() {
    return this.lines.filter((line) => line.includes('[Redlock'))
  }
}
