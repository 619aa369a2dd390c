'use strict'

const { after } = require('node:test')

/**
 * The options of a suite whose tests mostly wait, and may therefore overlap. The number is small, because each test may
 * start several servers. A nested suite inherits it, which multiplies the tests that run at once, so give the nested one
 * `ONE_BY_ONE`.
 */
const SIDE_BY_SIDE = Object.freeze({ concurrency: 4 })
const ONE_BY_ONE = Object.freeze({ concurrency: 1 })

/**
 * Creates a substitute for a test context, for resources that the tests of a file or suite share. Callbacks passed to
 * its `after` run in reverse order once all those tests have finished. The built-in `after()` cannot do this, because
 * when it is called inside a hook, it belongs to that hook.
 */
function createSuiteScope() {
  const cleanups = []
  after(async () => {
    for (const cleanup of cleanups.reverse()) await cleanup()
  })
  return { after: (cleanup) => cleanups.push(cleanup) }
}

module.exports = { createSuiteScope, ONE_BY_ONE, SIDE_BY_SIDE }
