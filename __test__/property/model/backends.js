'use strict'

// The backends on which histories run: in-memory nodes with a manual clock, real servers, or a fallback.

const { TestRedlock } = require('../../../dist/testing')
const { FallbackLock, Redlock, AS_OTHER_PROCESS } = require('../../helpers/quorlock')
const { sleep, waitFor } = require('../../../testbed/wait')
const { Model } = require('./model')
const { PATIENT } = require('../../helpers/timeouts')

function inMemory({ fallback, ...options } = {}) {
  const first = new TestRedlock(options)
  const clients = [first, new TestRedlock({ ...options, with: first })]
  let now = 0
  return new Model(fallback ? clients.map((redlock) => new FallbackLock(redlock, fallback)) : clients, {
    fencing: options.fencing === true,
    now: () => now,
    pass: (ms) => {
      now += ms
      return first.advance(ms)
    },
    settled: () => first.settled(),
    eventually: (check) => check(),
    loseLock: (key) => first.loseLock(key),
    failNodes: (count) => first.failNodes(count),
  })
}

/** All nodes are down, so the fallback 'local' grants the locks. */
async function inMemoryWithoutNodes() {
  const model = inMemory({ fallback: 'local' })
  await model.failNodes(3)
  await model.pass(3000)
  return Object.assign(model, { failNodes: () => {}, isDegraded: true })
}

/** Time passes by itself, so a check is repeated until it holds. */
const inRealTime = {
  now: () => performance.now(),
  pass: sleep,
  settled: () => sleep(10),
  eventually: (check) => waitFor(async () => (await check()) ?? true),
  loseLock: null,
  failNodes: () => {},
  isBusy: true,
}

let prefixes = 0

async function onServers(nodes, fencing) {
  const options = { nodes, fencing, ...PATIENT, restartGuard: false, keyPrefix: `history ${++prefixes}:` }
  const clients = [new Redlock(options), new Redlock({ ...options, ...AS_OTHER_PROCESS })]
  await Promise.all(clients.map((client) => client.connect({ timeout: 60_000 })))
  await waitFor(() => clients.every((client) => client.stats().nodes.every(({ state }) => state === 'up')))
  return new Model(clients, { ...inRealTime, fencing })
}

module.exports = { inMemory, inMemoryWithoutNodes, onServers, inRealTime }
