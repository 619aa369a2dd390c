'use strict'

// Merges the histories written by history-recorder.js and checks them for four kinds of safety violation:
//
//   overlap    two holds of one key were valid at once, and at least one of them was not shared
//   disorder   a later hold of a key has a smaller token
//   double     two holds of a key have one token
//   revival    a hold that was lost was valid again
//
//   const { holds, faults } = checkHistory(readHistory(folder))
//
// A hold begins when the lock is granted, and ends at the release if the lock was still valid then. If the lock was
// lost early, the exact moment is unknown, so the hold ends when it was last seen to be valid. Otherwise it ends at the
// expiry that the lock last reported. The computed hold is therefore never longer than the real one, so there are no
// false positives.

const fs = require('node:fs')
const path = require('node:path')

/** The events of every file in `folder`, in the order in which they happened. */
function readHistory(folder) {
  const events = []
  for (const name of fs.readdirSync(folder).filter((file) => file.endsWith('.jsonl'))) {
    const lines = fs.readFileSync(path.join(folder, name), 'utf8').split('\n')
    // A process that was killed may leave an incomplete last line.
    for (const line of lines.slice(0, -1)) events.push(JSON.parse(line))
  }
  // The sort keeps the order within a file where times are equal.
  return events.sort((a, b) => a.at - b.at)
}

/**
 * One `{ key, holder, id, token, shared, from, to, lost, revived }` for each hold and key, ordered by the time of the grant.
 */
function buildHolds(events) {
  const holds = new Map()
  for (const event of events) {
    for (const key of [event.key].flat()) {
      const name = JSON.stringify([event.hold, key])
      const { holder, id, token, shared, at } = event
      const begun = { key, holder, id, token, shared, from: at, to: at, seen: at, lost: false }
      if (event.what === 'granted') {
        if (holds.has(name)) throw new Error(`granted twice: ${JSON.stringify(event)}`)
        holds.set(name, begun)
      }
      const hold = holds.get(name)
      if (!hold) throw new Error(`${event.what}, but never granted: ${JSON.stringify(event)}`)
      const isValid = event.until > at
      if (hold.lost && isValid) hold.revived = true
      if (event.what === 'lost') hold.lost = true
      if (isValid) {
        hold.seen = at
        // After the release began, nobody relies on the lock any more, even if it was still valid.
        hold.to = event.what === 'releasing' ? at : Math.max(hold.to, event.until)
      } else if (hold.to > at || (event.reason && event.reason !== 'expired')) {
        hold.to = Math.min(hold.to, hold.seen)
      }
    }
  }
  return [...holds.values()]
}

const formatHold = ({ holder, id, token, from, to }) =>
  `${holder} (${id}${token === undefined ? '' : `, token ${token}`}, ${from} to ${to} µs)`

/** Compares the holds of one key, in the order of their grants. */
function findFaults(key, holds) {
  const faults = []
  const report = (kind, one, other) =>
    faults.push({
      kind,
      key,
      holds: [one, other],
      text: `${kind} of "${key}": ${formatHold(one)}, ${formatHold(other)}`,
    })
  const byToken = new Map()
  let longest
  let longestExclusive
  let largest
  for (const hold of holds) {
    if (hold.revived) report('revival', hold, hold)
    if (hold.token !== undefined) {
      const same = byToken.get(hold.token)
      if (same) report('double', same, hold)
      byToken.set(hold.token, hold)
    }
    // This hold had already ended when its process recorded it. Its place in the order is unknown.
    if (hold.to <= hold.from) continue
    const rival = hold.shared ? longestExclusive : longest
    if (rival && hold.from < rival.to) report('overlap', rival, hold)
    if (!longest || hold.to > longest.to) longest = hold
    if (!hold.shared && !(longestExclusive?.to > hold.to)) longestExclusive = hold
    if (hold.token === undefined) continue
    if (largest && hold.token < largest.token) report('disorder', largest, hold)
    if (!largest || hold.token > largest.token) largest = hold
  }
  return faults
}

/** Returns `{ holds, faults }`. Each fault is `{ kind, key, text, holds }` and names the two conflicting holds. */
function checkHistory(events) {
  const holds = buildHolds(events)
  const byKey = Map.groupBy(holds, ({ key }) => key)
  return { holds, faults: [...byKey].flatMap(([key, keyHolds]) => findFaults(key, keyHolds)) }
}

module.exports = { checkHistory, readHistory }
