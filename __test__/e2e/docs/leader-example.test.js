'use strict'

// Compiles the example in the doc comment of @LeaderElection, and ends its term while the consumer is starting.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const { createRequire } = require('node:module')
const path = require('node:path')
const { before, test } = require('node:test')
const { pathToFileURL } = require('node:url')
const { compile } = require('../../../testbed/compilers')
const { waitFor, withTimeout } = require('../../../testbed/wait')
const { makeWorkspace, root } = require('./samples')

/** Each creates a consumer. `connection` resolves once the term has ended. */
const CONSUMERS = {
  'starts at once': () => ({
    async start() {
      this.isRunning = true
    },
    async stop() {
      this.isRunning = false
    },
  }),

  'connects only after the term has ended': (connection) => ({
    async start() {
      await connection
      this.isRunning = true
    },
    async stop() {
      this.isRunning = false
    },
  }),

  'stays in start() until it is stopped': () => ({
    stopped: Promise.withResolvers(),
    async start() {
      this.isRunning = true
      await this.stopped.promise
    },
    async stop() {
      this.isRunning = false
      this.stopped.resolve()
    },
  }),

  'tries to connect until it is stopped': () => ({
    stopped: Promise.withResolvers(),
    async start() {
      await this.stopped.promise
      throw new Error('closed')
    },
    async stop() {
      this.isRunning = false
      this.stopped.resolve()
    },
  }),
}

let OutboxRelay
let load

before(async () => {
  const source = fs.readFileSync(path.join(root, 'lib/nestjs/leader-election.decorator.ts'), 'utf8')
  const comments = source.replaceAll(/^ \* ?/gm, '')
  const [, decorator, example] = comments.match(/@example\nWrite `(.+)` above this provider:\n```ts\n(.+?)```/s)

  const { folder } = makeWorkspace()
  fs.writeFileSync(
    path.join(folder, 'relay.ts'),
    `import type { Lock } from 'quorlock'
    import { LeaderElection, type LeadershipHooks } from 'quorlock/nestjs'
    interface OutboxConsumer { start(): Promise<void>; stop(): Promise<void> }
    ${decorator} ${example}`,
  )
  const flags = ['--experimentalDecorators']
  compile('typescript-latest', ['relay.ts'], { cwd: folder, skipLibCheck: true, flags, outDir: 'built' })

  const file = path.join(folder, 'built/relay.js')
  load = createRequire(file)
  OutboxRelay = (await import(pathToFileURL(file).href)).OutboxRelay
})

/** Starts an application whose locks are in virtual time, so that only the test can end a term. */
async function startApp(t, relay) {
  const { RedlockModule, RedlockService } = load('quorlock/nestjs')
  const redlock = new (load('quorlock/testing').TestRedlock)()
  const app = await load('@nestjs/testing')
    .Test.createTestingModule({
      imports: [RedlockModule.forRoot({ nodes: 'memory', logger: false })],
      providers: [{ provide: OutboxRelay, useValue: relay }],
    })
    .overrideProvider(RedlockService)
    .useValue(redlock)
    .compile()

  t.after(() => app.close())
  await app.init()
  return { app, redlock }
}

const ENDINGS = {
  'a shutdown': ({ app }) => app.close(),
  // Without nodes, the application cannot be elected again.
  'an outage': async ({ redlock }) => {
    await redlock.failNodes(3)
    await redlock.advance(10_000)
  },
}

for (const [ending, endTerm] of Object.entries(ENDINGS)) {
  for (const [kind, createConsumer] of Object.entries(CONSUMERS)) {
    test(`after ${ending}, the example of @LeaderElection has stopped a consumer that ${kind}`, async (t) => {
      const connection = Promise.withResolvers()
      const consumer = createConsumer(connection.promise)
      const relay = new OutboxRelay(consumer)
      const started = t.mock.method(consumer, 'start').mock
      const hooks = ['onLeadershipAcquired', 'onLeadershipLost'].map((name) => t.mock.method(relay, name).mock)

      const application = await startApp(t, relay)
      await waitFor(() => started.callCount() === 1, { what: 'the consumer is starting' })
      const ended = endTerm(application)
      await waitFor(() => hooks[1].callCount() === 1, { what: 'the term has ended' })
      connection.resolve()

      await withTimeout(20_000, Promise.allSettled(hooks.map(({ calls }) => calls[0].result)), 'the hooks')
      await ended
      assert.equal(consumer.isRunning, false)
    })
  }
}
