// Works through long lists without blocking the event loop, because `listLocks()` runs in a service that has requests to
// answer and locks to release in the meantime.

import { endOfTurn } from '../runtime/clock'

/** How many items are handled in one turn of the event loop. For locks, that takes some milliseconds. */
export const SLICE_LENGTH = 2500

type Comparator<Item> = (a: Item, b: Item) => number

/** Like `Array.from`, for an iterable that computes its items on demand, such as a generator. */
export async function collectInSlices<Item>(items: Iterable<Item>): Promise<Item[]> {
  const collected: Item[] = []
  for (const item of items) {
    collected.push(item)
    if (collected.length % SLICE_LENGTH === 0) await endOfTurn()
  }
  return collected
}

/** Like `toSorted`. It is a merge sort, because the built-in sort cannot pause. */
export async function sortInSlices<Item>(items: readonly Item[], compare: Comparator<Item>): Promise<Item[]> {
  await endOfTurn()
  if (items.length <= SLICE_LENGTH) return items.toSorted(compare)

  const middle = Math.floor(items.length / 2)
  const left = await sortInSlices(items.slice(0, middle), compare)
  const right = await sortInSlices(items.slice(middle), compare)

  await endOfTurn()
  return collectInSlices(mergeSorted(left, right, compare))
}

function* mergeSorted<Item>(left: readonly Item[], right: readonly Item[], compare: Comparator<Item>): Generator<Item> {
  let next = 0
  for (const item of left) {
    while (next < right.length && compare(right[next] as Item, item) < 0) yield right[next++] as Item
    yield item
  }
  yield* right.slice(next)
}
