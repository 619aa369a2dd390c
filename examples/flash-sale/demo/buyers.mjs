// One process of the demo, with its share of the buyers. The stock is a number in a file, which every process reads and
// then overwrites, much as a shop reads a row and then updates it. Without a lock, two buyers can read the same number
// and be sold the same item.

import { readFileSync, writeFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { Redlock } from '../../../index.js'

const { STOCK } = process.env
const WORK_MS = 1 // for checking the price and writing the order

const redlock = Redlock.fromEnv(process.env, { maxTtl: 5000 }) // a low maximum lets a restarted node vote again sooner
// The acquire timeout is generous, so that no buyer is turned away while waiting for the lock.
const sellInTurn = () => redlock.withLock(STOCK, 5000, sell, { wait: 120_000 })

// The critical section: this read-modify-write is only correct if no other buyer runs it at the same time.
async function sell() {
  const left = Number(readFileSync(STOCK, 'utf8'))
  if (left <= 0) return { sold: 0 }
  await sleep(WORK_MS)
  writeFileSync(STOCK, String(left - 1).padEnd(8), { flag: 'r+' }) // without the flag, the file is empty for a moment
  return { sold: 1 }
}

// Each message is one buyer.
process.on('message', async ({ isLocked }) => {
  const from = performance.now()
  const answer = await (isLocked ? sellInTurn() : sell()).catch((error) => ({
    sold: 0,
    failure: `${error.name}: ${error.detail ?? error.message}`,
  }))
  process.send({ ...answer, ms: performance.now() - from })
})
process.on('disconnect', () => process.exit())
redlock.on('nodeDown', ({ node }) => process.send({ nodeDown: node }))

await redlock.connect({ timeout: 60_000 })
process.send('ready')
