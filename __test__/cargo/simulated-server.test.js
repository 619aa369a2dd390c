'use strict'

// Every result of the simulator depends on its model of a Redis server, so this compares that model with a real one.

const assert = require('node:assert/strict')
const { join } = require('node:path')
const { test } = require('node:test')
const { getClockSkipReason } = require('../helpers/clock-shim')
const { compareWithRealServer } = require('../helpers/simulated-server')

const SIMULATOR = join(__dirname, '../../target/debug/simulator')

test("the simulator's Redis server gives the same replies as a real one", { skip: getClockSkipReason() }, async (t) => {
  const { code, output } = await compareWithRealServer(t, SIMULATOR)
  assert.equal(code, 0, output)
})
