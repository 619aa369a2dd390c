'use strict'

// The testbed's servers have no password, so they must not outlive a program that a person interrupts. A terminal that is
// closed sends SIGHUP, and also ends the test runner, which reads the output of each test file.

const { test } = require('node:test')
const { needsSignals } = require('../../helpers/platform')
const { Child } = require('../../../testbed/child')
const { RespClient } = require('../../../testbed/resp')
const { waitFor } = require('../../../testbed/wait')

const INTERRUPTIONS = {
  'receives SIGHUP': (child) => child.kill('SIGHUP'),
  'receives SIGINT': (child) => child.kill('SIGINT'),
  'receives SIGTERM': (child) => child.kill('SIGTERM'),
  'can no longer write its report': (child) => child.process.stdout.destroy(),
}

for (const [name, interrupt] of Object.entries(INTERRUPTIONS)) {
  test(`a test file that ${name} leaves no server behind`, needsSignals, async (t) => {
    const child = new Child(require.resolve('./fixtures/interrupted.js'))
    t.after(() => child.stop())
    const { port, pid } = await child.message()
    const connection = await RespClient.connect({ port })
    t.after(() => connection.closed || process.kill(pid, 'SIGKILL'))

    interrupt(child)
    await waitFor(() => connection.closed, { what: 'the server has ended' })
  })
}
