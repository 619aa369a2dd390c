// Checks directly that a service's processes respect a lock. The results of a load test cannot show that, because
// fencing tokens and database constraints keep the data right even if the lock excludes nobody.

import { isLockError, Redlock } from '../../index.js'
import { getStateAfter } from '../../testbed/wait.js'
import { Client } from './client.mjs'
import { Journal } from './journal.mjs'

/** The `maxTtl` of both examples. */
export const LOCK_TTL_MS = 5000
const SHORTEST_HOLD_MS = 1000
const LONGEST_HOLD_MS = 20_000
const WAIT_MS = 120_000
const ATTEMPTS = 10

/**
 * Holds the lock `key`, and sends every process a request that needs it. Resolves with the number of processes that
 * answered without waiting for the release. A slow machine can only delay answers, so it never raises that number.
 *
 * @param {{ applications: object[], nodes: object[] }} service
 * @param {string} key
 * @param {(client: Client) => Promise<object>} send sends the request, which should change nothing
 */
export async function countIntruders({ applications, nodes }, key, send) {
  const journal = new Journal()
  const askAll = () => applications.map((application) => journal.insist(() => send(new Client(application))))

  // Hold the lock ten times as long as the answers take while it is free, so that an intruder has time to show itself.
  await Promise.all(askAll())
  const holdMs = Math.min(LONGEST_HOLD_MS, Math.max(SHORTEST_HOLD_MS, 10 * journal.now()))

  const requests = []
  const countAnswers = async () => {
    const answers = askAll()
    requests.push(...answers)
    const states = await Promise.all(answers.map((answer) => getStateAfter(holdMs, answer)))
    return states.filter((state) => state !== 'pending').length
  }

  const redlock = new Redlock({ nodes: nodes.map(({ url }) => url), maxTtl: LOCK_TTL_MS, nodeTimeout: 5000 })
  try {
    for (let attempt = 1; ; attempt++) {
      try {
        return await redlock.withLock(key, LOCK_TTL_MS, countAnswers, { wait: WAIT_MS, throwIfLost: true })
      } catch (error) {
        // If the lock was lost, the processes were right to answer, so the count says nothing.
        if (!isLockError(error) || attempt === ATTEMPTS) throw error
      }
    }
  } finally {
    await redlock.close()
    await Promise.all(requests)
  }
}

/** Checks the result of {@link countIntruders}. */
export function checkIntruders(lock, intruders) {
  return { name: `every process waits for ${lock}`, ok: intruders === 0, found: `${intruders} did not` }
}
