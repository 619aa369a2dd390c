'use strict'

// What the client and `quorlock doctor` say about the same nodes.

const assert = require('node:assert/strict')
const { quorlock } = require('../cli/command')
const { createRedlock, uniqueKey } = require('../../helpers/quorlock')
const { waitFor } = require('../../../testbed/wait')

/** The client's options for a server that never answers, because the advice then comes only after `connectTimeout`. */
const SILENT_SERVER = Object.freeze({ connectTimeout: 2000 })

/** Resolves with undefined if a call gets a lock, and otherwise with its error, once it says more than that the call was too early. */
async function getLockError(t, nodes, options) {
  const redlock = createRedlock(t, nodes, options)
  const isSettled = () => redlock.stats().nodes.every(({ state }) => state !== 'connecting')
  await waitFor(isSettled, { deadline: 60_000, what: 'each node has been tried' })
  return redlock.withLock(uniqueKey(), 20_000, () => undefined, { wait: 0 }).catch((error) => error)
}

async function askClientAndDoctor(t, urls, keyPrefix, options = {}) {
  const [error, doctor] = await Promise.all([
    getLockError(t, urls, { keyPrefix, ...options }),
    quorlock(urls, 'doctor', '--prefix', keyPrefix),
  ])
  return { error, code: doctor.code, screen: doctor.stdout.replaceAll(/\s+/g, ' ') }
}

/** Fails unless the client gets a lock, and doctor says so. Resolves with doctor's screen, without its line breaks. */
async function assertBothGrant(t, urls, keyPrefix = '') {
  const { error, code, screen } = await askClientAndDoctor(t, urls, keyPrefix)
  assert.equal(error, undefined)
  assert.ok(code < 2 && screen.startsWith('Locks are granted'), screen)
  return screen
}

/** Fails unless the client gets no lock, doctor says so, and both give this advice. Resolves with doctor's screen. */
async function assertBothAdvise(t, urls, keyPrefix, advice, options = {}) {
  const { error, code, screen } = await askClientAndDoctor(t, urls, keyPrefix, options)
  assert.match(String(error?.detail), advice)
  assert.ok(code === 2 && screen.startsWith('NO LOCKS'), screen)
  assert.match(screen, advice)
  assert.doesNotMatch(screen, / DOWN /, 'the server accepts connections')
  return screen
}

module.exports = { SILENT_SERVER, assertBothGrant, assertBothAdvise }
