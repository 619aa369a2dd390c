'use strict'

// What the NestJS module logs about the terms of a leader that fails, in virtual time.

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { TermLog } = require('../../dist/nestjs/term-log')
const { PARTS } = require('../../dist/runtime/symbols')
const { open } = require('./test-redlock/helpers')

function setUp(t) {
  const time = open(t)
  const lines = []
  const write = (line) => lines.push(line.replace('@LeaderElection() on Relay ', ''))
  const election = { decorator: '@LeaderElection()', where: 'Relay', key: 'lock:relay' }
  const log = new TermLog(election, { log: write, warn: write }, time[PARTS]().settings.clock)

  /** A term that fails after `ms`, and the candidate's pause that follows it. */
  async function failAfter(ms) {
    log.onBegin()
    await time.advance(ms)
    log.onFailure(new Error('no broker'))
    log.onEnd('it has stepped down')
    await time.advance(1000)
  }
  return { time, log, failAfter, takeLines: () => lines.splice(0) }
}

const BEGAN = 'is now the leader of "lock:relay"'
const FAILED = 'failed, and is not the leader now: no broker'

test('a leader that fails every second gets one line every ten seconds, which counts the failures', async (t) => {
  const { failAfter, takeLines } = setUp(t)
  for (let terms = 0; terms < 21; terms++) await failAfter(0)

  const summary = 'failed after 9 more failures, and is not the leader now: no broker'
  assert.deepEqual(takeLines(), [BEGAN, FAILED, summary, summary])
})

test('after failures, a term is announced once it has lasted for two seconds, and its failure is logged at once', async (t) => {
  const { time, log, failAfter, takeLines } = setUp(t)
  await failAfter(0)
  await failAfter(1999)
  assert.deepEqual(takeLines(), [BEGAN, FAILED])

  await failAfter(2000)
  assert.deepEqual(takeLines(), [`${BEGAN} after 1 more failure`, FAILED])

  log.onBegin()
  log.onEnd('it has lost the lock')
  await time.advance(60_000)
  assert.deepEqual(takeLines(), [BEGAN, 'is no longer the leader of "lock:relay": it has lost the lock'])
})
