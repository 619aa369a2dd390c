// The invariants that must hold after the load test, whatever failed during it. Times are in milliseconds.

import { checkIntruders } from '../../shared/exclusion.mjs'
import { checkAnswers } from '../../shared/journal.mjs'

const [FIRST_GOLD, FARE, FIRST_TREASURY, WITHDRAWN] = [100, 10, 1000, 100]
const SEATS = '1 2 3 4 5 6 7 8 9 10'
const PLACES = 10
const TURNS = 50
const TURNS_LIMIT_MS = 3000
const TICK_MS = 5000 // of the chronicle
const LATE_MS = 3000 // for the timers, and the work of a busy machine

/** @param {Awaited<ReturnType<import('./load.mjs').play>>} found */
export function checkGame(found, { patience }) {
  const isQuiet = patience === 1
  const check = (name, wrong, all) => ({ name, ok: wrong.length === 0, found: wrong.length ? show(wrong[0]) : all })
  const { players, conflicts, combats, turns, treasuries, payments, failed, zones, late, restartMs, chronicle } = found

  const strayed = players.filter(({ trips }) => trips !== 1)
  const poorer = players.filter(({ gold, trips, rewards }) => gold !== FIRST_GOLD - FARE * trips + rewards)
  const misplaced = combats.filter(({ seats, full, told }) => seats.join(' ') !== SEATS || full !== 90 || told !== 10)
  const most = Math.max(...turns.map(({ from }) => turns.filter((turn) => turn.from <= from && from < turn.to).length))
  const took = Math.round(Math.max(...turns.map(({ to }) => to)) - Math.min(...turns.map(({ due }) => due)))
  const robbed = treasuries.filter(({ days, withdrawals, told, gold }) => {
    const isOnce = withdrawals > 0 && withdrawals <= days && told === withdrawals
    return !isOnce || gold !== FIRST_TREASURY - WITHDRAWN * withdrawals
  })
  const unpaid = payments.filter(({ paid }) => paid !== PLACES)
  const unplanned = zones.filter(({ overdue }) => overdue > LATE_MS * patience)
  const twice = zones.filter(({ every, between }) => between.some((ms) => ms < every || ms % every !== 0))
  // On a busy machine a line may be late and fall into the next tick, so the lines must only not outnumber all ticks.
  const ticks = isQuiet ? new Set(chronicle.map(toTick)).size : toTick(found.endedAt) - toTick(found.startedAt)
  return [
    check('each player travelled once', strayed, players.length),
    check('no gold was lost', poorer, players.length),
    { name: 'players were changed by several at once', ok: conflicts > 0, found: conflicts },
    check('each combat has ten players, and 90 were told that it is full', misplaced, combats.length),
    checkIntruders("a combat's lock", found.intruders.combat),
    { name: 'ten turns at once, and never eleven', ok: most === PLACES || (most < PLACES && !isQuiet), found: most },
    {
      name: '50 turns of 500 ms took 3 s at most',
      ok: turns.length === TURNS && took <= TURNS_LIMIT_MS * patience,
      found: `${turns.length} in ${took} ms`,
    },
    check('each guild withdrew once', robbed, treasuries.length),
    checkIntruders("a treasury's lock", found.intruders.treasury),
    check('the players of each combat were paid', unpaid, payments.length),
    { name: 'no payment was given up', ok: failed === 0, found: failed },
    check('81 zones have their next event', zones.length === 81 ? unplanned : [zones.length], 81),
    check('no event happened twice', twice, zones.length),
    { name: 'no event waited longer than a restart', ok: late <= restartMs + LATE_MS * patience, found: `${late} ms` },
    {
      name: 'the chronicle has lines, and at most one a tick',
      ok: chronicle.length > 0 && chronicle.length <= ticks,
      found: `${chronicle.length} lines in ${ticks} ticks`,
    },
    checkAnswers(found.journal),
    { name: 'processes end when they are told to', ok: found.codes.every((code) => code === 0), found: found.codes },
  ]
}

const toTick = (ms) => Math.floor(ms / TICK_MS)
const show = (value) => (typeof value === 'object' ? JSON.stringify(value) : value)
