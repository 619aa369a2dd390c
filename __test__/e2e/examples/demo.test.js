'use strict'

// Each verdict of `npm run demo` must fail when its fault is planted.

const assert = require('node:assert/strict')
const path = require('node:path')
const { describe, test } = require('node:test')
const { Child } = require('../../../testbed/child')
const { SIDE_BY_SIDE } = require('../../helpers/suite')

const MAIN = path.join(__dirname, '../../../examples/flash-sale/demo/main.mjs')

/** Runs the demo with a fault of planted/demo.js. */
function runDemo(fault, options) {
  const NODE_OPTIONS = `--require ${JSON.stringify(require.resolve('./planted/demo'))}`
  return new Child(MAIN, { args: options.split(' '), env: { NODE_OPTIONS, PLANTED: fault, QUORLOCK_NODES: '' } }).ended
}

/** The figure in this row of the table, for the sale with the lock. */
const readFigure = (stdout, row) => Number(stdout.match(new RegExp(`^ ${row} +│ +(\\d+)`, 'm'))[1])

// The demo mostly waits for its buyers to arrive.
describe('the flash sale demo', SIDE_BY_SIDE, () => {
  test('the flash sale demo exits with an error if the sale with the lock oversells', async () => {
    const { code, stdout, stderr } = await runDemo('no lock', '--memory')
    assert.equal(code, 1)
    assert.ok(readFigure(stdout, 'oversold') > 0)
    assert.match(stderr, /went wrong: \d+ sold, 100 expected/)
    assert.doesNotMatch(stdout, /exactly/)
  })

  test('the flash sale demo exits with an error if a stock update is lost, even when there are enough items for everybody', async () => {
    const { code, stdout, stderr } = await runDemo('no lock', '--memory --items 1000')
    assert.equal(code, 1)
    assert.ok(readFigure(stdout, 'error in the stock') > 0)
    assert.match(stderr, /went wrong: 1000 sold, 1000 expected, [1-9]\d* of 1000 left/)
  })

  test('the flash sale demo exits with an error if buyers are refused before all items are sold', async () => {
    const { code, stderr } = await runDemo('stolen stock', '--memory --buyers 10')
    assert.equal(code, 1)
    assert.match(stderr, /went wrong: 0 sold, 10 expected/)
  })

  test('the flash sale demo fails and prints the error of a failed buyer, even when exactly the stock was sold', async () => {
    const { code, stdout, stderr } = await runDemo('closed client', '--memory --buyers 3 --items 1')
    assert.equal(code, 1)
    assert.equal(readFigure(stdout, 'failed'), 2)
    assert.match(stderr, /Error: .*closed/)
    assert.match(stderr, /went wrong: 1 sold, 1 expected, 0 of 1 left, 2 failed/)
  })

  test('the flash sale demo exits with an error if one of its processes crashes during the sale', async () => {
    const { code, stderr } = await runDemo('crash', '--memory')
    assert.equal(code, 1)
    assert.match(stderr, /A process of the demo ended with 7/)
  })

  test('the flash sale demo sells exactly the stock with the lock, and more than that without it', async () => {
    const { code, stdout, stderr } = await runDemo('none', '--memory')
    assert.equal(code, 0, stderr)
    assert.match(stdout, /With the lock exactly 100 were sold\. .* [1-9]\d* people paid/)
  })

  test('the flash sale demo says that nothing was oversold when its run without the lock happens not to oversell', async () => {
    const { code, stdout } = await runDemo('none', '--memory --buyers 1')
    assert.equal(code, 0)
    assert.match(stdout, /Without it 1 were: nothing was oversold this time\./)
  })

  test('the flash sale demo still has items left when its Redis node dies, even if killing the node is slow', async () => {
    const { code, stdout, stderr } = await runDemo('slow kill', '--buyers 200 --items 10 --processes 2')
    assert.equal(code, 0, stderr)
    assert.match(stdout, /Redis node 2 of 3 killed, with [1-9]\d* items left/)
  })
})
