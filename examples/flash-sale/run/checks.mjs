// The invariants that must hold after every sale, whatever failed during it.

import { checkIntruders, LOCK_TTL_MS } from '../../shared/exclusion.mjs'
import { checkAnswers } from '../../shared/journal.mjs'

/** Counts the buyers who both arrived and bought within a period. */
export function countSales(outcomes, { from = 0, to = Infinity }) {
  return outcomes.filter((buyer) => buyer.ended === 'bought' && buyer.from >= from && buyer.to <= to).length
}

/**
 * @param {object} sale
 *   `delivered`, `stock`: how many items of each size the warehouse had at the start, and has in the end
 *   `orders`: what the shop has in the end, as `{ id, userId, variant, status }`
 *   `charged`: the ids of the orders that were charged and not refunded
 *   `outcomes`: what the buyers were told
 *   `faults`: `{ name, from, to, repairedAt }`. The repair begins at `to`
 *   `intruders`: how many processes took an order while somebody else held its lock
 *   `exitCodes`: how the shop's processes ended
 * @returns {{ name: string, ok: boolean, found: unknown }[]}
 */
export function checkSale({ delivered, stock, orders, charged, outcomes, faults, intruders, exitCodes, journal }) {
  const sizes = Object.keys(delivered)
  const items = Object.values(delivered).reduce((sum, count) => sum + count)
  const soldIn = (size) => orders.filter(({ variant }) => variant === size).length
  const isExact = orders.length === items && sizes.every((size) => soldIn(size) === delivered[size])
  const bySize = (count) => sizes.map((size) => `${size} ${count(size)}`).join(', ')
  const areTheOrders = (ids) => ids.size === orders.length && orders.every(({ id }) => ids.has(id))

  const buyers = new Set(orders.map(({ userId }) => userId)).size
  const told = new Set(outcomes.flatMap(({ orderIds }) => orderIds))
  const twoOrders = outcomes.filter(({ orderIds }) => new Set(orderIds).size > 1).length
  const open = outcomes.filter(({ ended }) => ended !== 'bought' && ended !== 'SOLD_OUT')
  const unpaid = orders.filter(({ status }) => status !== 'paid').length
  return [
    { name: `exactly ${items} sold`, ok: isExact, found: bySize(soldIn) },
    {
      name: 'the warehouse is empty',
      ok: sizes.every((size) => stock[size] === 0),
      found: bySize((size) => stock[size]),
    },
    { name: 'nobody has two orders', ok: buyers === orders.length, found: `${buyers} buyers` },
    { name: 'the same request gave the same order', ok: twoOrders === 0, found: `${twoOrders} did not` },
    { name: 'buyers were told of exactly these orders', ok: areTheOrders(told), found: `${told.size} orders` },
    { name: 'every buyer has bought, or heard "sold out"', ok: open.length === 0, found: open[0]?.ended ?? 'all' },
    checkAnswers(journal),
    checkIntruders("an item's lock", intruders),
    checkTokens(journal),
    { name: 'every order is paid', ok: unpaid === 0, found: `${unpaid} are not` },
    { name: 'each order was charged, and no other', ok: areTheOrders(new Set(charged)), found: charged.length },
    ...faults.map((fault, i) => checkFault(outcomes, fault, { previous: faults[i - 1], next: faults[i + 1] })),
    {
      name: 'processes end when they are told to',
      ok: exitCodes.every((code) => code === 0),
      found: exitCodes.join(', '),
    },
  ]
}

/**
 * Fencing keeps the stock right even if two processes hold a lock at once, so the only trace of that is `STALE_TOKEN`.
 * A correct lock causes this refusal too, but only once a stalled holder's lock has expired, which takes about a TTL.
 * That is why we count the quick refusals and not all of them, of which a slow machine may have any number.
 */
function checkTokens({ answers }) {
  const early = answers.filter(({ code, ms }) => code === 'STALE_TOKEN' && ms < LOCK_TTL_MS / 2).length
  return { name: 'no token was stale before its lock could expire', ok: early === 0, found: `${early} were` }
}

/** A fault proves nothing unless it hits a running sale. Sales during other faults count neither as before nor as after. */
function checkFault(outcomes, { name, from, to, repairedAt }, { previous, next }) {
  const periods = [
    { from: previous?.repairedAt, to: from },
    { from, to },
    { from: repairedAt, to: next?.from },
  ]
  const sales = periods.map((period) => countSales(outcomes, period))
  return { name: `sales before, while and after ${name}`, ok: sales.every((sold) => sold > 0), found: sales.join(', ') }
}
