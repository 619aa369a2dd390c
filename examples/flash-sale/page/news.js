// What the page says about the sale. Each sentence must be true whenever it is shown.

const PAUSE_MS = 2000
const isUp = ({ state }) => state === 'running'
const QUORUM = 2

const count = (number, one, many) => `${number} ${number === 1 ? one : many}`

/** Returns a sentence and a hint if the counts do not add up. The rules are the same with and without the lock. */
export function findFault(sale) {
  const { ofEach, sold, people, left, cancelled, refused, wasRestocked, shelf, stock } = sale
  const { refusedWithOrder, boughtWithoutOrder } = sale
  const shirts = sale.shirts - left
  if (sold > shirts) {
    return [`${count(sold - shirts, 'person', 'people')} paid for nothing.`, `${sold} paid for only ${shirts} shirts.`]
  }
  if (people !== sold) return ['Somebody has two orders.', `${sold} shirts were sold to ${people} people.`]
  if (refusedWithOrder > 0) {
    return [`${count(refusedWithOrder, 'buyer', 'buyers')} heard "sold out", but paid.`, 'They know of no order.']
  }
  const miscounted = stock && shelf.find(({ size, sold }) => sold + stock[size] !== ofEach)
  if (miscounted) {
    const { size, sold } = miscounted
    return [
      `Size ${size} does not add up.`,
      `Of ${ofEach} shirts, ${sold} were sold and the warehouse has ${stock[size]}.`,
    ]
  }
  // A restock, or the shirt of a cancelled order, may come too late for the buyers.
  if (stock && left > cancelled && !wasRestocked) {
    return [`${count(left, 'shirt is', 'shirts are')} left over.`, `Yet ${refused} buyers heard "sold out".`]
  }
  if (boughtWithoutOrder > 0) {
    return [`${count(boughtWithoutOrder, 'buyer was', 'buyers were')} promised a shirt.`, 'There is no such order.']
  }
  return undefined
}

/** Returns a sentence and a hint if a shop process or the lock servers hold up those who wait. */
function findObstacle({ sale, machines, locks }) {
  if (!machines.some((machine) => machine.kind === 'process' && isUp(machine))) {
    return ['No shop process is running.', 'The buyers wait until one runs again.']
  }

  const servers = machines.filter((machine) => machine.kind === 'server' && isUp(machine))
  if (sale.isLocked && servers.length < QUORUM) {
    return ['Too few lock servers are running.', 'Nobody gets a turn without two of them.']
  }

  const holders = locks.flatMap((lock) => lock.holders)
  if (holders.some((name) => !machines.some((machine) => machine.name === name && isUp(machine)))) {
    return ['A shop process stopped during its turn.', 'Its locks end by themselves within 5 seconds.']
  }

  // As long as somebody has a turn, the sale is still going on.
  const restarted = servers.filter(({ isQuarantined }) => isQuarantined)
  if (sale.isLocked && servers.length - restarted.length < QUORUM && holders.length === 0) {
    return [
      `${restarted[0].name} has to wait after its restart.`,
      'It may have forgotten locks, which get up to 10 seconds to run out.',
    ]
  }
  return undefined
}

/** Returns a sentence and a hint that describe the current state of the sale. */
export function news({ sale, machines, locks }) {
  const { isLocked, hasCrowd, isRestocking, sold, refused, waiting, left, stock, yours, sentAt, boughtAt } = sale
  // Without the lock, a fault is no surprise, so it is only announced at the end.
  const fault = findFault(sale)
  if (fault && (isLocked || waiting === 0)) return fault
  if (!machines.some((machine) => machine.kind === 'warehouse' && isUp(machine))) {
    return ['The warehouse is not running.', 'No shirt is booked or counted until it runs again.']
  }
  const obstacle = waiting > 0 && findObstacle({ sale, machines, locks })
  if (obstacle) return obstacle
  if (!hasCrowd) {
    if (yours) return [`You have a shirt in ${yours.size}.`, 'Now send 500 buyers.']
    return ['Send 500 buyers.', isLocked ? 'Then break something.' : 'See what happens when nobody takes turns.']
  }
  if (waiting === 0) {
    if (isRestocking) return ['New shirts are coming.', 'Everybody has an answer.']
    if (!stock) return ['Everybody has an answer.', 'The shirts are being counted.']
    const others = yours === null ? 'You came too late, and paid nothing.' : `The other ${refused} paid nothing.`
    const returned = sale.cancelled > 0 ? `${count(sale.cancelled, 'order was', 'orders were')} cancelled. ` : ''
    const next = isLocked ? 'Now try it without the lock.' : 'That was luck.'
    return [`${left === 0 ? 'Exactly ' : ''}${sold} shirts sold, to ${sold} people.`, `${returned}${others} ${next}`]
  }
  if (isRestocking) return ['New shirts are coming.', 'The delivery takes its turn, like the buyers.']
  if (isLocked && left === 0) return ['All shirts are sold.', 'The other buyers hear it now.']
  if (Date.now() - Math.max(sentAt, boughtAt) > PAUSE_MS)
    return ['The sale pauses.', 'Nobody has bought for some seconds.']
  if (!isLocked) return ['Nobody takes turns.', 'More than one person paid for each red shirt.']
  const down = machines
    .filter(({ state }) => state === 'frozen' || state === 'killed')
    .sort((a, b) => a.since - b.since)
  if (down.length === 0) return ['The shop processes take turns for each size.', 'Now break something, or restock.']
  const { name, state, since } = down.at(-1)
  return [`${name} was ${state}.`, boughtAt > since ? 'The sale goes on.' : '']
}
