'use strict'

// Servers and child processes are stopped at the 'exit' event, which does not come when a signal ends this process. Nor
// do the servers end by themselves when their terminal is closed, because Redis and Postgres both survive SIGHUP.

const { constants } = require('node:os')

let isListening = false

/** Makes this process run its exit handlers after Ctrl-C, after SIGTERM, and when its terminal is closed. */
function exitOnInterruption() {
  if (isListening) return
  isListening = true

  // The listeners stay, so that a second signal cannot end the process in the middle of its exit handlers.
  for (const signal of ['SIGHUP', 'SIGINT', 'SIGTERM']) {
    process.on(signal, () => process.exit(128 + constants.signals[signal]))
  }

  // A test file writes its results to the test runner, which a closed terminal may end first. Unless we handle the
  // failed write, the file crashes without an 'exit' event, before it has seen the signal.
  process.stdout.on('error', () => process.exit(1))
}

module.exports = { exitOnInterruption }
