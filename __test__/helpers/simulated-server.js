'use strict'

// Runs the simulator's model of a Redis server beside a real redis-server. The clock is frozen, and advanced between
// requests. The replies, keys, TTLs and fencing tokens must be identical.

const { execFile } = require('node:child_process')
const { RedisServer } = require('../../testbed/redis-server')
const { Clock } = require('./clock-shim')

const HISTORIES = 300
const LIMIT_MS = 5 * 60_000

/** `program` is a build of the simulator. It runs asynchronously, because this process has to keep reading the server's log. */
async function compareWithRealServer(t, program, mutant = '') {
  const clock = new Clock()
  const server = await RedisServer.start({ env: clock.env })
  t.after(async () => {
    await server.stop()
    clock.stop()
  })

  const words = ['differ', server.socket, clock.path, String(HISTORIES), '0']
  const env = { ...process.env, QUORLOCK_MUTANT: mutant }
  return new Promise((resolve) => {
    execFile(program, words, { env, timeout: LIMIT_MS }, (error, stdout, stderr) =>
      resolve({ code: error ? error.code : 0, output: stdout + stderr }),
    )
  })
}

module.exports = { compareWithRealServer }
