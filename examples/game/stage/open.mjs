// Starts the game and its web page. This process serves the page, so that it stays up when a game process is killed.

import { resolve } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { Journal } from '../../shared/journal.mjs'
import { startService } from '../../shared/service.mjs'
import { openStage, tellLauncher } from '../../shared/stage.mjs'

const PLAYERS =
  'Ada Bruno Chiara Dario Edda Farid Greta Hugo Ines Jonas Kaya Leo Mira Nils Olga Pavel Rosa Samir Tilda Yuri You'.split(
    ' ',
  )
const RESTART_MS = 5000

/** The delay between players, which lets visitors watch them arrive. */
const NEXT_MS = 30

/** Slows registration down and drops the primary key, so that only the lock keeps two players out of one seat. */
const PREPARE = `
  ALTER TABLE combats ADD is_locked boolean NOT NULL DEFAULT true;
  ALTER TABLE seats DROP CONSTRAINT seats_pkey;
  CREATE FUNCTION slow_down() RETURNS trigger LANGUAGE plpgsql AS
    'BEGIN PERFORM pg_sleep(0.15 * (1 + random())); RETURN NEW; END';
  CREATE TRIGGER slow_down BEFORE INSERT ON seats FOR EACH ROW EXECUTE FUNCTION slow_down()`
const LOOK = `
  SELECT json_build_object('id', id, 'played', turn, 'isLocked', is_locked, 'isOver', turn >= turns,
            'hasBegun', turn > 0 OR next_turn_at IS NOT NULL) AS combat,
         (SELECT name FROM zones WHERE zones.id = 1 + combats.id % 81) AS place,
         ARRAY(SELECT player_id FROM seats WHERE combat_id = combats.id ORDER BY seat) AS seats,
         (SELECT count(DISTINCT seat)::int FROM seats WHERE combat_id = combats.id) AS "placesTaken",
         ARRAY(SELECT pid FROM turns WHERE combat_id = combats.id ORDER BY turn) AS "turnPids",
         (SELECT json_build_object('gold', (SELECT gold FROM treasuries WHERE guild_id = 1), 'withdrawn', coalesce(sum(gold), 0),
            'withdrawals', count(*), 'days', count(DISTINCT day)) FROM withdrawals WHERE guild_id = 1) AS treasury,
         (SELECT json_agg(last) FROM (SELECT player_id AS player, rewards.gold, name AS place
            FROM rewards JOIN zones ON zones.id = 1 + combat_id % 81 ORDER BY combat_id DESC, player_id LIMIT 5) AS last) AS rewards,
         (SELECT json_build_object('all', count(*), 'planned', count(*) FILTER (WHERE next_event_at > now() - interval '3 s'),
            'late', coalesce(max(extract(epoch FROM happened_at - due_at)), 0)) FROM zones LEFT JOIN LATERAL
            (SELECT * FROM zone_events WHERE zone_id = zones.id ORDER BY due_at DESC LIMIT 1) AS last ON true) AS zones,
         ARRAY(SELECT event || ' in ' || name FROM zones ORDER BY next_event_at, id LIMIT 3) AS next
    FROM combats ORDER BY id DESC LIMIT 1`
/** The process in the middle of a turn of the latest combat. Its waiting transaction has locked the combat's row. */
const PLAYING = `
  SELECT id, application_name AS name, turn + 1 AS turn FROM combats JOIN pg_stat_activity ON backend_xid = combats.xmax
   WHERE id = (SELECT max(id) FROM combats) AND state = 'idle in transaction'`

export async function openGame(port) {
  const main = resolve(import.meta.dirname, 'process.mjs')
  const { applications, client, env } = await startService({ main, processes: 3 })
  const database = new pg.Pool({ connectionString: env.DATABASE_URL, max: 4 })
  database.on('error', ({ message }) => console.error(`A connection to the database ended: ${message}`))
  /** Resolves with the body of the answer, or with undefined if the game refuses with the code `refusal`. */
  const ask = async (path, request, refusal) => {
    const { status, body } = await new Journal().insist(() => client.post(`/api/v1/${path}`, request))
    if (status < 300) return body
    if (refusal && body.code === refusal) return undefined
    throw new Error(`POST /api/v1/${path} was answered with ${status}: ${body.message}`)
  }
  await Promise.all(PLAYERS.map((playerId) => ask('players', { playerId })))
  /** The latest result of each button: `withdrawn`, and `joined` and `killed`, which name the battle they are about. */
  const news = {}
  let officers = PLAYERS
  let killing
  const join = (combat, playerId) => ask(`combats/${combat}/seats`, { playerId }, 'FULL')
  const actions = {
    /** Twenty players want the ten places of a new battle. */
    async open({ isLocked, turns = 20 }) {
      const { id } = await ask('combats', { turns, turnMs: 2000 })
      await database.query('UPDATE combats SET is_locked = $2 WHERE id = $1', [id, isLocked])
      const crowd = PLAYERS.slice(0, 20).sort(() => Math.random() - 0.5)
      await Promise.all(crowd.map((player, i) => sleep(i * NEXT_MS).then(() => join(id, player))))
      // The tenth seat starts the battle, but without the lock, it is possible that nobody took that seat.
      await database.query(
        'UPDATE combats SET next_turn_at = now() WHERE id = $1 AND turn = 0 AND next_turn_at IS NULL',
        [id],
      )
    },

    async join() {
      const { id } = (await look()).combat
      const answer = await join(id, 'You')
      news.joined = { combat: id, seat: answer?.seat }
    },

    /** Two officers withdraw at once. The winner then drops out, because repeating the request would succeed again. */
    async withdraw() {
      const withdraw = (officerId) => ask('guilds/1/withdrawals', { officerId, gold: 100 }, 'WITHDRAWN_TODAY')
      const both = officers.slice(0, 2)
      const requests = both.map(withdraw)
      await Promise.allSettled(requests) // if one fails, the other must not withdraw after the button has answered
      const answers = await Promise.all(requests)
      const paid = both.filter((_, i) => answers[i])
      officers = officers.filter((name) => !paid.includes(name))
      news.withdrawn = { paid, refused: both.filter((name) => !paid.includes(name)) }
    },

    /** The presses of a double click share one kill, because each would otherwise restart the same process. */
    kill() {
      killing ??= killPlayingProcess().finally(() => {
        killing = undefined
      })
      return killing
    },
  }

  /** Kills the process that plays a turn now. It starts again after a while. */
  async function killPlayingProcess() {
    for (let tries = 0; tries < 100 && !applications.some(({ gone }) => gone.aborted); tries++) {
      const { rows } = await database.query(PLAYING)
      const index = applications.findIndex(({ pid }) => rows[0]?.name === `node ${pid}`)
      if (index === -1) {
        await sleep(50)
        continue
      }
      await applications[index].kill()
      news.killed = { combat: rows[0].id, number: index + 1, pid: applications[index].pid, turn: rows[0].turn }
      await sleep(RESTART_MS)
      return applications[index].launch()
    }
    const { id } = (await look()).combat
    if (news.killed?.combat !== id) news.killed = { combat: id } // no process was in the middle of a turn
    return undefined
  }

  async function look() {
    const earlierNews = { ...news } // must not be newer than the rows that the page compares it with
    const [found] = (await database.query(LOOK)).rows
    if (!found) return undefined

    // A button's result may arrive after another battle has begun, and says nothing about that one.
    for (const name of ['joined', 'killed']) {
      if (earlierNews[name]?.combat !== found.combat.id) earlierNews[name] = undefined
    }
    return { ...found, news: earlierNews, isOneAway: applications.some(({ gone }) => gone.aborted) }
  }

  await database.query(PREPARE)
  const url = await openStage({ page: new URL('../page/', import.meta.url), port, look, actions })
  console.log(`
Open ${url}, take the lock away, and kill a process in the middle of a turn.

The game itself: ${applications[0].url}/api/docs
Ctrl-C ends everything.`)
  await actions.open({ isLocked: true }) // so that visitors see the seats fill
  tellLauncher({ url, env, api: applications[0].url })
}
