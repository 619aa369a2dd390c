'use strict'

// Shows whether code blocks the event loop, by counting its work instead of timing it.

/**
 * Counts the calls of the functions that `counting(fn)` returns, while test `t` runs. `most` is the highest number in one
 * turn of the event loop.
 */
function countPerTurn(t) {
  let count = 0
  let immediate
  const startTurn = () => {
    count = 0
    immediate = setImmediate(startTurn)
  }
  startTurn()
  t.after(() => clearImmediate(immediate))

  const work = {
    most: 0,
    counting:
      (fn) =>
      (...args) => {
        count += 1
        work.most = Math.max(work.most, count)
        return fn(...args)
      },
  }
  return work
}

module.exports = { countPerTurn }
