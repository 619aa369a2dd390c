'use strict'

// Runs random histories of ./model.js. If one fails, this file looks for the shortest part that still fails, and prints its steps.

const assert = require('node:assert/strict')
const { LockContendedError } = require('../../..')
const { randomFrom } = require('../multi-process/random')
const { KEYS, SHORT, LONG } = require('./model')

const STEPS = 40
/** How many random choices one step can make. */
const CHOICES = 14

const results = () => [{ value: {} }, { error: new Error('mine') }, { error: new LockContendedError('of another') }]

const steps = {
  acquire: (model, pick) => model.begin('acquire', pick),
  withLock: (model, pick) => model.begin('withLock', pick),
  tryAcquire: (model, pick) => model.begin('tryAcquire', pick),
  'finish a function': (model, pick) => model.finish(pick(model.held('withLock')), pick(results())),
  release: (model, pick) => model.release(pick(model.held('acquire', 'tryAcquire'))),
  extend: (model, pick) => model.extend(pick(model.held('acquire', 'tryAcquire')), pick([undefined, SHORT, LONG])),
  abort: (model, pick) => model.abort(pick(model.calls)),
  'lose a key': (model, pick) => model.loseKey(pick(KEYS)),
  'fail or heal a node': (model, pick) => model.failNodes(pick([0, 1])),
  'pass time': (model, pick) => model.pass(pick([100, 600, 2 * SHORT])),
}
/** Steps that are listed more than once are picked more often, so that more calls have to wait. */
const names = [...Object.keys(steps), 'acquire', 'withLock', 'withLock', 'release', 'finish a function', 'pass time']

/** Each step is a list of random numbers, so a history remains valid if steps are removed. */
function historyOf(seed, length) {
  const random = randomFrom(seed)
  return Array.from({ length }, () => Array.from({ length: CHOICES }, random))
}

/** Resolves with the steps in words, and the error if there was one. */
async function run(history, open) {
  const model = await open()
  const told = []
  try {
    for (const [first, ...choices] of history) {
      const name = names[Math.floor(first * names.length)]
      const pick = (list) => list[Math.floor((choices.shift() ?? 0) * list.length)]
      told.push(name)
      await steps[name](model, pick)
      await model.check()
      told[told.length - 1] += `: ${model}`
    }
    told.push('close')
    await model.end()
    return { told }
  } catch (error) {
    return { told, error }
  } finally {
    await Promise.all(model.clients.map((client) => client.close({ timeout: 0 })))
    await model.closed?.()
  }
}

/** Removes steps while the history still fails, and runs the rest once more. */
async function shorten(history, open) {
  let shortest = history
  for (let size = history.length >> 1; size >= 1; size >>= 1) {
    for (let at = 0; at < shortest.length;) {
      const fewer = shortest.toSpliced(at, size)
      if ((await run(fewer, open)).error) shortest = fewer
      else at += size
    }
  }
  return run(shortest, open)
}

/** Rejects if the history with this seed breaks a rule. */
async function check(seed, open, length = STEPS) {
  const history = historyOf(seed, length)
  const first = await run(history, open)
  if (!first.error) return
  const again = await shorten(history, open)
  const { told, error } = again.error ? again : first // a failure that depends on timing may not repeat
  throw new assert.AssertionError({ message: `history ${seed}:\n  ${told.join('\n  ')}\n${error.stack}` })
}

module.exports = { check }
