'use strict'

// Each verdict on the game's page must turn red when its fault is planted in the database. The tests press the page's
// buttons over HTTP, and pass the state that it receives to the module that words its verdicts.

const assert = require('node:assert/strict')
const { createRequire } = require('node:module')
const { after, before, describe, test } = require('node:test')
const { assertPageIsServed, load } = require('./built')
const { visitPage } = require('./page')

const { Client } = createRequire(require.resolve('../../../examples/game/package.json'))('pg')

const LATEST = '(SELECT max(id) FROM combats)'

describe("the game's page", () => {
  let launcher
  let page
  let database
  let judge

  before(async () => {
    judge = (await load('game/page/verdicts.js')).judge
    launcher = await visitPage('game')
    page = launcher.page
    database = new Client({ connectionString: launcher.env.DATABASE_URL })
    await database.connect()
  })

  after(async () => {
    await database?.end()
    await launcher?.close()
  })

  const sql = (text) => database.query(text)

  const readVerdicts = async () => judge(await page.readNextState())

  const createVerdictWaiter = (isRed) => (name, pattern) =>
    page.waitUntil(async () => {
      const { text, isWrong = false } = (await readVerdicts())[name]
      assert.match(text, pattern)
      assert.equal(isWrong, isRed)
      return true
    }, `the verdict on the ${name}`)
  const [waitForGreen, waitForRed] = [createVerdictWaiter(false), createVerdictWaiter(true)]

  /** A battle that does not end during a test. */
  const openBattle = (isLocked) => page.press('open', { isLocked, turns: 100 })

  test("the game's command serves its page, on which the first battle fills without a button being pressed", async () => {
    await assertPageIsServed(launcher)
    assert.equal((await sql('SELECT FROM seats')).rowCount, 10)
    await waitForGreen('battle', /^Ten are in, ten are not|^This battle is over/)
  })

  test("the game's page does not report the visitor's attempt to join one battle as news of the next", async () => {
    await page.press('join')
    const { rows } = await sql('INSERT INTO combats (turns, turn_ms) VALUES (100, 2000) RETURNING id')
    await sql(`
      INSERT INTO seats SELECT ${rows[0].id}, seat, player_id FROM seats WHERE combat_id = 1;
      UPDATE combats SET next_turn_at = now() + interval '1 h' WHERE id = ${rows[0].id}`)
    await waitForGreen('battle', /^Ten are in, ten are not/)
  })

  test("the game's page shows a failure, even with locking on, if a battle has too many or too few players or two share a seat", async () => {
    await openBattle(true)
    await waitForGreen('battle', /^Ten are in, ten are not/)
    await waitForGreen('rule', /^The lock gives it to one/)
    await page.press('join')
    await waitForGreen('battle', /^All ten places are taken/)

    await sql(`INSERT INTO seats VALUES (${LATEST}, 10, 'You')`)
    await waitForRed('battle', /^11 players are in a battle for ten/)
    await waitForRed('rule', /^The lock is on/)

    await sql(`DELETE FROM seats WHERE combat_id = ${LATEST} AND seat = 1`)
    await waitForRed('battle', /^Some players share a place/)

    await sql(`DELETE FROM seats WHERE combat_id = ${LATEST} AND player_id = 'You'`)
    await waitForRed('battle', /^9 players are in a battle for ten/)
  })

  test("the game's page shows an overfilled battle as a failure when locking is off, even after the battle ends", async () => {
    await page.press('open', { isLocked: false, turns: 1 })
    await waitForGreen('turns', /^The battle is over/)
    await waitForRed('battle', /players are in a battle for ten|share a place/)
  })

  test("the game's page reports a database failure during a withdrawal as an HTTP 500, not as a refused withdrawal", async () => {
    page.expectFailure(/withdrawals was answered with 500/)
    await sql('ALTER TABLE withdrawals RENAME officer_id TO planted')
    try {
      await assert.rejects(page.press('withdraw'), /"withdraw" failed with 500: .*withdrawals was answered with 500/)
    } finally {
      await sql('ALTER TABLE withdrawals RENAME planted TO officer_id')
    }
    await waitForGreen('treasury', /^One withdrawal a day is allowed/)
  })

  test("the game's page shows a failure if gold is missing, a withdrawal is lost, or a guild withdraws twice", async () => {
    await page.press('withdraw')
    await waitForGreen('treasury', /^\w+ has 100 gold\. \w+ asked at the same moment and was refused/)

    await sql('DELETE FROM withdrawals')
    await waitForRed('treasury', /^0 of 1000 gold were withdrawn, but 900 are left/)

    await sql('UPDATE treasuries SET gold = 1000')
    await waitForRed('treasury', /^Officers paid: 1 of 2\. Withdrawals in the database: 0/)

    await sql('ALTER TABLE withdrawals DROP CONSTRAINT withdrawals_pkey')
    await page.press('withdraw')
    await waitForRed('treasury', /more than once in a day/)
  })

  test("the game's page shows a failure if a zone misses its scheduled event", async (t) => {
    await waitForGreen('zones', /^All 81 zones/)
    // The game skips a zone whose row is locked.
    await sql('BEGIN')
    t.after(() => sql('ROLLBACK'))
    await sql('SELECT FROM zones WHERE id = 1 FOR UPDATE')
    await waitForRed('zones', /^80 of 81 zones/)
  })

  test("the game's page shows no failure when a process is killed during a turn, but does when a turn is played twice", async () => {
    await openBattle(true)
    await page.waitUntil(async () => {
      await Promise.all([page.press('kill'), page.press('kill')]) // a double click must not restart a process twice
      return /^Game process \d was killed/.test((await readVerdicts()).turns.text)
    }, 'a process in the middle of a turn')
    await waitForGreen('turns', /Another one played it again, and it counts once|just after it had finished/)

    await sql('ALTER TABLE turns DROP CONSTRAINT turns_pkey')
    await sql(`INSERT INTO turns SELECT * FROM turns WHERE combat_id = ${LATEST} AND turn = 1`)
    await waitForRed('turns', /^Turns counted: \d+\. Turns in the database: \d+/)
  })
})
