'use strict'

// Options for tests that need something that not every machine has.

const { getRedisSkipReason } = require('../../testbed/redis-server')

/** For the tests of `npm test` that start servers. The other suites simply fail without them. */
const needsRedis = { skip: getRedisSkipReason() }

const skipOnWindows = (reason) => ({ skip: process.platform === 'win32' && reason })

/** For tests that stop a process with SIGSTOP, or that send a signal which the process handles. */
const needsSignals = skipOnWindows('Windows has no POSIX signals')
const needsUnixSockets = skipOnWindows('unix sockets are not supported on Windows')

module.exports = { needsRedis, needsSignals, needsUnixSockets }
