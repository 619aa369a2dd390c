// Simulates the buyers. Each wants one item, and retries only if the response has `Retry-After`.

import { setTimeout as sleep } from 'node:timers/promises'

/** One buyer in ten sends everything twice at once, like a client that does not know whether its request arrived. */
const TWICE_EVERY = 10

/**
 * Sends the buyers with the numbers from `first` up to, but not including, `end`.
 *
 * @param {{ first: number, end: number, order(buyer: number): Promise<object>, journal: object, during: number }} group
 * `order` sends the buyer's order, always the same, and resolves with the client's answer. The buyers arrive one after
 * the other, within `during` ms
 * @returns {Promise<{ ended: string, orderIds: string[], from: number, to: number }>[]} a promise for each buyer. `ended`
 * is 'bought' or the code of the final refusal, and names both if two copies of one request ended differently. `from`
 * is when the buyer arrived, and `to` when the final response did.
 */
export function sendBuyers({ first, end, order, journal, during }) {
  async function buy(buyer) {
    const { status, body } = await journal.insist(() => order(buyer))
    return status < 300 ? { ended: 'bought', orderId: body.id } : { ended: body.code ?? `answer ${status}` }
  }

  return Array.from({ length: end - first }, async (_, i) => {
    await sleep((during * i) / (end - first))
    const buyer = first + i
    const from = journal.now()
    const ends = await Promise.all(buyer % TWICE_EVERY === 0 ? [buy(buyer), buy(buyer)] : [buy(buyer)])
    const ended = [...new Set(ends.map(({ ended }) => ended))].join(' and ')
    return { ended, orderIds: ends.flatMap(({ orderId }) => orderId ?? []), from, to: journal.now() }
  })
}
