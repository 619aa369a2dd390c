'use strict'

// Each verdict of the game's load test must fail when its fault is planted. A run is expensive, so there is only one,
// with all faults of planted/game.mjs, and each verdict must name the evidence of its own fault.

const assert = require('node:assert/strict')
const { createRequire } = require('node:module')
const { test } = require('node:test')
const { stripVTControlCharacters } = require('node:util')
const { sleep } = require('../../testbed/wait')
const { load } = require('../e2e/examples/built')

const { Client } = createRequire(require.resolve('../../examples/game/package.json'))('pg')

const VERDICTS = [
  /each player travelled once: {"id":"player-1",.*"trips":0/,
  /no gold was lost: {"id":"player-0","gold":100,"trips":1/,
  /players were changed by several at once: 0/,
  /each combat has ten players, .*"seats":\[.*\b(\d+),\1\b/,
  /every process waits for a combat's lock: [1-3] did not/,
  /ten turns at once, and never eleven: (1[1-9]|[23]\d)/,
  /50 turns of 500 ms took 3 s at most: 50 in \d{7} ms/,
  /each guild withdrew once: .*"withdrawals":10/,
  /every process waits for a treasury's lock: [1-3] did not/,
  /the players of each combat were paid: {"id":1,"paid":0}/,
  /no payment was given up: 1/,
  /81 zones have their next event: {"id":1,/,
  /no event happened twice: {"id":1,.*"between":\[0/,
  /no event waited longer than a restart: \d{7} ms/,
  /the chronicle has lines, and at most one a tick: [1-9]/,
  /refusals are 409 or 503: 500/,
  /processes end when they are told to: 3,3,3,3,3,3/,
]

async function countTurns(connectionString) {
  const client = new Client({ connectionString })
  await client.connect()
  const { rowCount } = await client.query('SELECT FROM turns').finally(() => client.end())
  return rowCount
}

test("the game's load test detects a planted violation of each of its rules", async (t) => {
  const { startService } = await load('shared/service.mjs')
  const { play, report } = await load('game/run/load.mjs')
  const game = await startService({ main: require.resolve('./planted/game.mjs'), processes: 3 })
  t.after(() => game.close())

  const [node] = game.nodes
  const turns = {}
  game.nodes[0] = {
    url: node.url,
    async kill() {
      await sleep(3000) // longer than a combat lasts
      await node.kill()
      turns.atKill = await countTurns(game.env.DATABASE_URL)
    },
    async launch() {
      turns.atLaunch = await countTurns(game.env.DATABASE_URL)
      await node.launch()
    },
  }
  const found = await play(game)

  await t.test("the game's load test plays turns while a Redis node is down, even if killing the node is slow", () => {
    assert.ok(turns.atLaunch > turns.atKill)
  })

  for (const patience of [1, 20]) {
    await t.test(
      `the game's load test reports every check as failed for a broken game when its time limits are multiplied by ${patience}`,
      (t) => {
        const log = t.mock.method(console, 'log', () => {})
        assert.equal(report(found, { patience }), 1)
        const lines = stripVTControlCharacters(log.mock.calls.at(-1).arguments[0]).split('\n')
        assert.equal(lines.length, VERDICTS.length, 'each verdict needs a planted fault')
        for (const [i, line] of lines.entries()) assert.match(line, new RegExp(`^ ✖ ${VERDICTS[i].source}`))
      },
    )
  }
})
