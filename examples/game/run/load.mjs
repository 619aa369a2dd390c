// The load test (`--load`). It sends four crowds to three processes, and then injects four faults during combats.

import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { Client } from '../../shared/client.mjs'
import { countIntruders } from '../../shared/exclusion.mjs'
import { Journal, TIMES } from '../../shared/journal.mjs'
import { soon, startService } from '../../shared/service.mjs'
import { bar, countAnswers, listChecks, startProgress, table } from '../../shared/text.mjs'
import { checkGame } from './checks.mjs'

const PROCESSES = 3
const PLAYERS = 1000
const COMBATS_DURING_FAULTS = 20
const TWICE_EVERY = 10 // one client in ten sends each request twice at the same time
const NO_SUCH_ID = 1_000_000 // a request for this combat or guild takes the lock, and changes nothing
const NAME = 'the load run' // identifies the test's own database connections, which it must not cut
const ms = (time) => `(extract(epoch FROM ${time}) * 1000)::float8`

/** Combats with ten players each, whose first turn is due now. */
const BEGIN_COMBATS = `
  WITH made AS (
    INSERT INTO combats (turns, turn_ms, next_turn_at) SELECT $2, $3, now() FROM generate_series(1, $1) RETURNING id
  )
  INSERT INTO seats SELECT id, seat, 'player-' || (id * 10 + seat) % ${PLAYERS} FROM made, generate_series(1, 10) AS seat
    RETURNING combat_id AS id, ${ms('now()')} AS due`
const RUNNING = 'SELECT count(*)::int AS count FROM combats WHERE next_turn_at IS NOT NULL'
/** Whether the game has nothing left to do. Whether it has done the right thing is for the checks to say. */
const IS_IDLE = `
  SELECT (${RUNNING}) = 0 AND NOT EXISTS (SELECT FROM pgboss.job WHERE name = 'rewards' AND state < 'completed') AS "isIdle"`
const END_CONNECTION = `
  SELECT pg_terminate_backend(pid) FROM pg_stat_activity
   WHERE backend_type = 'client backend' AND application_name <> '${NAME}' ORDER BY random() LIMIT 1`
/** A process that waits for the table of players while it pays. */
const PAYING = `
  SELECT application_name AS name FROM pg_stat_activity
   WHERE cardinality(pg_blocking_pids(pid)) > 0 AND query LIKE '%INSERT INTO rewards%'`

/** Resolves with the exit code. */
export async function runLoad(main, options) {
  const game = await startService({ main, processes: PROCESSES })
  let code = 1
  try {
    code = report(await play(game), options)
    return code
  } finally {
    if (code !== 0) for (const { output } of game.applications) console.error(output)
    await game.close()
  }
}

/** Prints the observations and the checks, and returns the exit code. */
export function report(found, { patience }) {
  const checks = checkGame(found, { patience })
  const { journal } = found
  const rows = journal.faults.map((phase) => {
    return [phase.name, Math.round(phase.to - phase.from), ...journal.responseTimes(phase)]
  })
  console.log(`\n${countAnswers(journal.answers)}\n\n${table([['phase', 'took ms', ...TIMES], ...rows])}\n`)
  console.log('One by one, 50 turns of 500 ms take 25 s, and ten at once 2.5 s. Of 2 s: 100 s, and 10 s.\n')
  console.log(listChecks(checks))
  return checks.every(({ ok }) => ok) ? 0 : 1
}

/** Plays the game, stops its processes, and resolves with the observations that {@link checkGame} verifies. */
export async function play(game) {
  const database = new pg.Pool({ connectionString: game.env.DATABASE_URL, application_name: NAME })
  try {
    return await playPhases(game, database)
  } finally {
    await database.end()
  }
}

async function playPhases({ applications, nodes }, database) {
  const client = new Client(...applications)
  const journal = new Journal()
  const found = { journal, codes: [] }
  const sql = async (text, values) => (await database.query(text, values)).rows
  const ask = (path, body) => journal.insist(() => client.post(`/api/v1/${path}`, body))
  /** All clients ask at once. Resolves with the final answers. */
  const crowd = async (count, send) => {
    const copies = Array.from({ length: count }, (_, i) => (i % TWICE_EVERY === 0 ? [i, i] : [i])).flat()
    return Promise.all(copies.map(async (i) => ({ i, ...(await send(i)) })))
  }
  const allPaid = () => soon(async () => (await sql(IS_IDLE))[0].isIdle, 'the last turns and rewards')
  /** Waits until a turn has been played that had not yet begun. */
  const nextTurn = async (when) => {
    const [{ now }] = await sql('SELECT now()::text')
    const turnSince = 'SELECT FROM turns WHERE began_at BETWEEN $1 AND now() LIMIT 1'
    await soon(async () => (await sql(turnSince, [now]))[0], `a turn ${when}`)
  }
  const stopAll = async () => {
    found.codes.push(...(await Promise.all(applications.map((application) => application.stop()))))
  }
  const successful = (answers) => new Set(answers.flatMap(({ status, i }) => (status < 300 ? i : []))).size

  const crowds = {
    async 'all players travel while they are paid'() {
      await sql(`INSERT INTO players (id) SELECT 'player-' || id FROM generate_series(0, ${PLAYERS - 1}) AS id`)
      await sql(BEGIN_COMBATS, [100, 1, 0])
      await crowd(PLAYERS, (i) => ask(`players/player-${i}/travel`, { town: 'harbour' }))
      const metrics = await Promise.all(applications.map((application) => new Client(application).get('/metrics')))
      const counts = metrics.map(({ body }) => Number(body.match(/^game_conflicts_total (\d+)/m)[1]))
      found.conflicts = counts.reduce((sum, count) => sum + count)
      await allPaid()
    },

    async '20 combats get 100 registrations each'() {
      found.combats = []
      for (let n = 0; n < 20; n++) {
        const [{ id }] = await sql('INSERT INTO combats (turns, turn_ms) VALUES (1, 0) RETURNING id')
        const answers = await crowd(100, (i) => ask(`combats/${id}/seats`, { playerId: `player-${i}` }))
        const full = new Set(answers.flatMap(({ body, i }) => (body.code === 'FULL' ? i : []))).size
        const rows = await sql('SELECT seat FROM seats WHERE combat_id = $1 ORDER BY seat', [id])
        found.combats.push({ id, seats: rows.map(({ seat }) => seat), told: successful(answers), full })
      }
      await allPaid()
    },

    async '50 combats have a turn of 500 ms'() {
      const seats = await sql(BEGIN_COMBATS, [50, 1, 500])
      await allPaid()
      found.turns = await sql(
        `SELECT $2::float8 AS due, ${ms('began_at')} AS from, ${ms('ended_at')} AS to FROM turns WHERE combat_id = ANY ($1)`,
        [seats.map(({ id }) => id), seats[0].due],
      )
    },

    async '20 treasuries get 30 withdrawals each'() {
      const guilds = Array.from({ length: 20 }, (_, i) => i + 1)
      const told = await Promise.all(
        guilds.map(async (id) => {
          const withdraw = (i) => ask(`guilds/${id}/withdrawals`, { officerId: `officer-${i}`, gold: 100 })
          return successful(await crowd(30, withdraw))
        }),
      )
      const rows = await sql(
        `SELECT guild_id AS id, treasuries.gold::int, count(day)::int AS withdrawals,
                (SELECT count(DISTINCT day)::int FROM withdrawals) AS days
           FROM treasuries LEFT JOIN withdrawals USING (guild_id) GROUP BY guild_id ORDER BY guild_id`,
      )
      found.treasuries = rows.map((row, i) => ({ ...row, told: told[i] }))
    },
  }

  const faults = {
    async 'a lock node is killed, and started again'() {
      await nodes[0].kill()
      await nextTurn('while a lock node is down')
      await sleep(2000 * Math.random())
      await nodes[0].launch()
    },

    async 'a process is killed while it pays'() {
      const connection = await database.connect()
      let application
      try {
        await connection.query('BEGIN')
        await connection.query('LOCK TABLE players IN SHARE ROW EXCLUSIVE MODE')
        const { name } = await soon(async () => (await sql(PAYING))[0], 'a payment')
        application = applications.find(({ pid }) => name === `node ${pid}`)
        await application.kill()
      } finally {
        connection.release(true) // closes the connection, which releases the table lock
      }
      await application.launch()
    },

    async 'connections to the database end'() {
      for (let i = 0; i < 40; i++) {
        await sql(END_CONNECTION)
        await sleep(50 * Math.random())
      }
    },

    async 'all processes restart'() {
      const from = journal.now()
      await stopAll()
      await Promise.all(applications.map((application) => application.launch()))
      found.restartMs = journal.now() - from
    },
  }

  const count = Object.keys({ ...crowds, ...faults }).length
  const progress = startProgress(
    () => `${bar(journal.faults.length / count)}  ${journal.answers.length} answers, ${journal.faults.at(-1)?.name}`,
  )
  for (const [name, run] of Object.entries(crowds)) await journal.during(name, run)

  // New combats begin for as long as the faults last, so that no fault strikes an idle game.
  let areFaultsOver = false
  const keepPlaying = async () => {
    while (!areFaultsOver) {
      const [running] = await sql(RUNNING)
      await sql(BEGIN_COMBATS, [COMBATS_DURING_FAULTS - running.count, 2, 100])
      await sleep(100)
    }
  }
  const injectFaults = async () => {
    await nextTurn('before the faults')
    for (const [name, run] of Object.entries(faults)) {
      await sleep(500 * Math.random()) // varies when the fault strikes
      await journal.during(name, run)
      await nextTurn(`after ${name}`)
    }
    areFaultsOver = true
  }
  await Promise.all([keepPlaying(), injectFaults()])

  const countAt = (lock, path, body) =>
    countIntruders({ applications, nodes }, `${lock}:${NO_SUCH_ID}`, (one) => one.post(`/api/v1/${path}`, body))
  const [combat, treasury] = await Promise.all([
    countAt('lock:combat', `combats/${NO_SUCH_ID}/seats`, { playerId: 'player-0' }),
    countAt('lock:treasury', `guilds/${NO_SUCH_ID}/withdrawals`, { officerId: 'officer-0', gold: 100 }),
    journal.during('the last rewards are paid', allPaid),
  ])
  found.intruders = { combat, treasury }
  progress.end()
  Object.assign(found, await look(sql))
  await stopAll() // also reveals a process that has crashed since the restart
  return found
}

/** Reads the final state from the database. */
async function look(sql) {
  const zones = await sql(
    `SELECT id, extract(epoch FROM every)::int * 1000 AS every,
            (extract(epoch FROM now() - next_event_at) * 1000)::float8 AS overdue,
            ARRAY(SELECT round(extract(epoch FROM due_at - lag(due_at) OVER (ORDER BY due_at)) * 1000)::int
                    FROM zone_events WHERE zone_id = id ORDER BY due_at OFFSET 1) AS between
       FROM zones ORDER BY id`,
  )
  const [{ late }] = await sql(
    `SELECT coalesce(round(max(${ms('happened_at - due_at')})), 'Infinity') AS late FROM zone_events`,
  )
  const [{ failed }] = await sql(`SELECT count(*)::int AS failed FROM pgboss.job WHERE name = 'rewards-failed'`)
  const lines = await sql('SELECT written_at AS at FROM chronicle')
  const [period] = await sql(`SELECT ${ms('pg_postmaster_start_time()')} AS "startedAt", ${ms('now()')} AS "endedAt"`)
  return {
    ...period,
    players: await sql(
      `SELECT id, gold::int, trips, coalesce((SELECT sum(gold)::int FROM rewards WHERE player_id = id), 0) AS rewards
         FROM players ORDER BY id`,
    ),
    payments: await sql(
      'SELECT id, (SELECT count(*)::int FROM rewards WHERE combat_id = id) AS paid FROM combats ORDER BY id',
    ),
    ...{ zones, late, failed, chronicle: lines.map(({ at }) => at.getTime()) },
  }
}
