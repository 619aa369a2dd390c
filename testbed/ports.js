'use strict'

// Finds free TCP ports below the kernel's ephemeral port range. Within that range, any outgoing connection could take a
// server's port while the server restarts.

const net = require('node:net')

const FIRST = 12_000
const LAST = 31_999
const allocated = new Set()

// Each process claims its own range of ports. Otherwise, another process could take the port of a server that is
// temporarily down, or a port on which a test expects no listener.
const RANGE_COUNT = 20
const RANGE_SIZE = (LAST - FIRST + 1) / RANGE_COUNT
const FIRST_GUARD = FIRST - RANGE_COUNT

/** Listens on `port`. Resolves with the server, or with undefined if the port is taken. */
function listen(port) {
  return new Promise((resolve) => {
    const server = net.createServer()
    server.once('error', () => resolve(undefined))
    server.listen({ port, host: '127.0.0.1' }, () => resolve(server))
  })
}

async function isFree(port) {
  const probe = await listen(port)
  if (!probe) return false
  await new Promise((resolve) => probe.close(resolve))
  return true
}

let base
/** Claims a range and returns its first port. A process owns a range while it listens on the range's guard port. */
async function claimRange() {
  for (let i = 0; i < RANGE_COUNT; i++) {
    const range = (process.pid + i) % RANGE_COUNT
    const guard = await listen(FIRST_GUARD + range)
    if (guard) {
      guard.unref()
      return FIRST + range * RANGE_SIZE
    }
  }
  throw new Error(`${RANGE_COUNT} processes use the ports from ${FIRST} to ${LAST} already`)
}

/** Finds a port without a listener. This process never gets the same port twice. */
async function freePort() {
  base ??= claimRange()
  const from = await base
  for (let tries = 0; tries < 10 * RANGE_SIZE; tries++) {
    const port = from + Math.floor(Math.random() * RANGE_SIZE)
    if (allocated.has(port)) continue
    allocated.add(port) // before the probe, so that no other call gets it meanwhile
    if (await isFree(port)) return port
  }
  throw new Error(`no free port found between ${from} and ${from + RANGE_SIZE - 1}`)
}

module.exports = { freePort }
