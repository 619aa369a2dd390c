'use strict'

const { FallbackLock } = require('../../..')
const { TestRedlock } = require('../../../dist/testing')

/** Creates a TestRedlock that is closed after test `t`. */
function open(t, options) {
  const redlock = new TestRedlock(options)
  t.after(() => redlock.close())
  return redlock
}

/** A TestRedlock, and a FallbackLock that is made of it. */
function openWithFallback(t, fallback, options) {
  const nodes = open(t, options)
  const redlock = new FallbackLock(nodes, fallback)
  t.after(() => redlock.close())
  return { nodes, redlock }
}

/** Returns an object that shows the current state of a promise, so that a test can check it without waiting. */
function outcome(promise) {
  const seen = { state: 'pending' }
  promise.then(
    (value) => Object.assign(seen, { state: 'resolved', value }),
    (error) => Object.assign(seen, { state: 'rejected', error }),
  )
  return seen
}

module.exports = { open, openWithFallback, outcome }
