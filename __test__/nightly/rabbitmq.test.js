'use strict'

// The consumer of docs/recipes/rabbitmq.md, with a real broker and the page's policy. Whatever happens, each good
// message is handled, and each bad one is dead-lettered.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { after, before, test } = require('node:test')
const { root } = require('../e2e/docs/samples')
const { buildService } = require('../e2e/recipes/build')
const { createRedlock } = require('../helpers/quorlock')
const { PATIENT } = require('../helpers/timeouts')
const { Child } = require('../../testbed/child')
const { startRabbitmq } = require('../../testbed/rabbitmq.mjs')
const { RedisServer } = require('../../testbed/redis-server')
const { resolveIn } = require('../../testbed/peers')
const { waitFor, withTimeout } = require('../../testbed/wait')

const amqp = require(resolveIn('testbed/packages/nest-11', 'amqplib'))

const PAGE = 'docs/recipes/rabbitmq.md'
/** The page's `prefetchCount`. */
const PREFETCH = 10
const DEADLINE_MS = 120_000

let broker
let connection
let channel
let main

before(async () => {
  broker = await startRabbitmq()

  main = path.join(buildService(['main.ts'], [PAGE]), 'main.js')
  fs.writeFileSync(main, fs.readFileSync(main, 'utf8').replace('amqp://localhost:5672', broker.url))

  const [, setPolicy] = /^```sh\n(.*?)^```$/ms.exec(fs.readFileSync(path.join(root, PAGE), 'utf8'))
  await broker.runShell(setPolicy)

  connection = await amqp.connect(broker.url)
  channel = await connection.createConfirmChannel()
  await channel.assertExchange('dead-letters', 'fanout')
})

after(async () => {
  try {
    await connection?.close()
  } finally {
    broker?.stop()
  }
})

/** The instances of the consumer, with a Redis and empty queues. */
class Service {
  consumers = []

  static async open(t) {
    const service = new Service()
    service.redis = await RedisServer.start()
    t.after(async () => {
      await Promise.all(service.consumers.map((consumer) => consumer.stop()))
      await service.redis.stop()
    })

    for (const queue of ['orders', 'failed']) {
      await channel.deleteQueue(queue)
      await channel.assertQueue(queue)
    }
    await channel.bindQueue('failed', 'dead-letters', '')
    return service
  }

  startConsumer() {
    const consumer = new Child(main, { args: [JSON.stringify({ nodes: this.redis.url, ...PATIENT })] })
    this.consumers.push(consumer)
    return consumer
  }

  /** Lets the running shipments end, and all later ones. */
  allowShipping() {
    for (const consumer of this.consumers) consumer.send('ship')
  }

  /** The orders that have reached this step, once for each time. */
  listOrders(step) {
    const lines = this.consumers.flatMap(({ stdout }) => [...stdout.matchAll(new RegExp(`^${step} (\\d+)$`, 'gm'))])
    return lines.map(([, orderId]) => Number(orderId)).sort((a, b) => a - b)
  }

  /** Waits until no message is left in the queue or with a consumer, and then checks where they have ended. */
  async assertOutcome({ shipped, deadLetters = [] }) {
    await eventually(async () => {
      const { stdout } = await broker.runShell('rabbitmqctl list_queues name messages_ready messages_unacknowledged')
      return /^orders\s+0\s+0$/m.test(stdout)
    })
    await eventually(async () => (await channel.checkQueue('failed')).messageCount >= deadLetters.length)

    assert.deepEqual(await takeDeadLetters(), deadLetters.toSorted())
    assert.deepEqual([...new Set(this.listOrders('shipped'))], shipped)
  }
}

const eventually = (condition) => waitFor(condition, { deadline: DEADLINE_MS, every: 20 })
const range = (length) => Array.from({ length }, (_, i) => i)
const toEvent = (pattern, data) => JSON.stringify({ pattern, data })
const toOrder = (id, account = id) => toEvent('order.placed', { id, account })

async function publish(bodies) {
  for (const body of bodies) channel.sendToQueue('orders', Buffer.from(body))
  await channel.waitForConfirms()
}

async function takeDeadLetters() {
  const { messageCount } = await channel.checkQueue('failed')
  const messages = await Promise.all(range(messageCount).map(() => channel.get('failed', { noAck: true })))
  return messages.map(({ content }) => String(content)).sort()
}

/** Takes the first `count` messages and gives them back, as an earlier deployment would have. */
async function markAsRedelivered(count) {
  const messages = await Promise.all(range(count).map(() => channel.get('orders')))
  for (const message of messages) channel.nack(message, false, true)
}

test('messages whose work loses its lock in an outage wait for its end, and are then handled', async (t) => {
  const service = await Service.open(t)
  const orders = range(2 * PREFETCH)

  // Each of the interceptor's two conditions saves one half. The even orders fail with a LockLostError on their second
  // delivery, and the odd ones with an AbortError on their first.
  await publish(orders.filter((id) => id % 2 === 0).map((id) => toOrder(id)))
  await markAsRedelivered(orders.length / 2)
  await publish(orders.filter((id) => id % 2 === 1).map((id) => toOrder(id)))

  service.startConsumer()
  service.startConsumer()
  await eventually(() => service.listOrders('started').length >= orders.length)

  await service.redis.kill()
  const countDeadLetters = async () => (await channel.checkQueue('failed')).messageCount
  await eventually(async () => service.listOrders('delivered').length + (await countDeadLetters()) >= 2 * orders.length)

  // The outage lasts until a call with the default wait has given up, and then for as long again.
  for (const _ of range(2)) {
    const call = createRedlock(t, service.redis.url).withLock('lock:other', 5000, () => {})
    await assert.rejects(call, { code: 'ERR_QUORUM_UNAVAILABLE' })
  }
  service.allowShipping()
  await service.redis.launch()

  await service.assertOutcome({ shipped: orders })
  assert.equal(service.listOrders('delivered').length, 2 * orders.length, 'the consumers did not spin')
})

test('a deployment loses neither the running messages, nor those that wait for a lock or in the queue', async (t) => {
  const service = await Service.open(t)
  const orders = range(20 * PREFETCH)
  await publish(orders.map((id) => toOrder(id, id % 3)))

  // The old instance never finishes a shipment, so its shutdown interrupts three, and refuses the locks of the others.
  const old = service.startConsumer()
  await eventually(() => service.listOrders('started').length >= 3)
  await eventually(() => service.listOrders('delivered').length >= PREFETCH)
  assert.equal((await channel.checkQueue('orders')).messageCount, orders.length - PREFETCH)

  service.startConsumer().send('ship')
  old.kill('SIGTERM')
  const { signal, stderr } = await withTimeout(DEADLINE_MS, old.ended, 'the shutdown')
  assert.equal(signal, 'SIGTERM', stderr)

  await service.assertOutcome({ shipped: orders })
})

test('more malformed messages than prefetchCount are dead-lettered, and do not hold up the good ones', async (t) => {
  const service = await Service.open(t)
  const orders = range(PREFETCH)
  const malformed = range(PREFETCH + 1).flatMap((i) => [
    toEvent('order.placed', null), // the key function throws
    toEvent('order.returned', { account: `refused by the pipe ${i}` }),
    toEvent(`unknown pattern ${i}`, {}),
    `no JSON ${i}`,
  ])
  await publish([...malformed, ...orders.map((id) => toOrder(id))])

  service.startConsumer()
  service.allowShipping()

  await service.assertOutcome({ shipped: orders, deadLetters: malformed })
})
