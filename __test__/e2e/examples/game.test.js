'use strict'

const assert = require('node:assert/strict')
const { test } = require('node:test')
const { load, open, waitUntil } = require('./built')

/** The process that waits for the table of players while it pays. */
const PAYING = `
  SELECT application_name AS name FROM pg_stat_activity
  WHERE cardinality(pg_blocking_pids(pid)) > 0 AND query LIKE '%INSERT INTO rewards%'`

test('the game admits ten of thirty players to a battle and rewards each once, even if a process dies during the payout', async (t) => {
  const { startService } = await load('shared/service.mjs')
  const { Journal } = await load('shared/journal.mjs')
  const game = await open(t, 'game', (main) => startService({ main, processes: 2 }))
  const { applications, blocker, client, sql } = game
  const players = (await sql("INSERT INTO players (id) SELECT 'player-' || generate_series(1, 30) RETURNING id")).map(
    ({ id }) => id,
  )
  const post = (path, body) => new Journal().insist(() => client.post(`/api/v1/${path}`, body))
  await waitUntil(async () => (await client.get('/health')).body.status === 'ok', 'the game reports that it is healthy')
  const { body: combat } = await post('combats', { turns: 2, turnMs: 10 })
  await blocker.query('BEGIN')
  await blocker.query('LOCK TABLE players IN SHARE ROW EXCLUSIVE MODE')

  const register = (playerId) => post(`combats/${combat.id}/seats`, { playerId })
  const answers = await Promise.all([...players, ...players].map(register))
  const seats = answers.flatMap(({ status, body }) => (status === 200 ? body.seat : []))
  assert.deepEqual(
    seats.sort((a, b) => a - b),
    Array.from({ length: 20 }, (_, i) => 1 + Math.floor(i / 2)),
    'the same player has the same seat again',
  )

  const { name } = await waitUntil(async () => (await sql(PAYING))[0], 'a payment')
  await applications.find(({ pid }) => name === `node ${pid}`).kill()
  await blocker.end()
  await waitUntil(async () => (await sql('SELECT FROM players WHERE gold > 100')).length === 10, 'the rewards')
  assert.deepEqual(await sql('SELECT gold::int, count(*)::int FROM players GROUP BY gold ORDER BY gold'), [
    { gold: 100, count: 20 },
    { gold: 125, count: 10 },
  ])
})
