// tryWithLock(). A refusal alone does not prove that another call does the work: each of three processes
// may have the vote of one node. So a call is skipped only if a quorum of nodes names one holder. Until then it asks again.

import { channels, traceWithLock } from '../diagnostics'
import { clearSplitVote, isConfirmedContention, isSplitVote, QuorumUnavailableError } from '../errors/classes'
import { closedError } from '../errors/messages'
import { DEFAULT_RETRY } from '../options/options'
import { quorumNamesHolder } from '../votes'

/** A call asks again for at least this long. */
const UNDECIDED_MS = 1000

/** The longest pauses between two rounds: the first one, and later ones. Each is random, so that one of several calls is alone. */
const FIRST_PAUSE_MS = 4
const LAST_PAUSE_MS = 200

/**
 * @param {import('../engine/client').RedlockClient} client
 * @param {{ run: Function }} pending the `PendingCalls`, which ends the pauses
 * @param {import('../options/options').Request} request
 * @param {boolean} waits whether the call waits for a holder. The wait of the instance is only for nodes that cannot vote
 * @param {(request: import('../options/options').Request, fn: (lock: object) => unknown) => Promise<unknown>} runSection
 */
export async function runOrSkip(client, pending, request, fn, waits, runSection) {
  const { clock, settings } = client
  let isRunning = false
  const start = (lock) => {
    isRunning = true
    return fn(lock)
  }
  const isUnknown = (error) => isSplitVote(error) || (!waits && error instanceof QuorumUnavailableError)

  const run = async (begin) => {
    const once = { ...request, retry: { ...(request.retry ?? settings.retry), wait: 0 } }
    let asked = waits ? request : once
    // A call that would rather do without the lock does not wait for ever, even if the instance does.
    const { outageWait, wait } = settings.retry
    const patience = outageWait ?? (wait === Infinity ? DEFAULT_RETRY.outageWait : wait)
    let end = waits ? undefined : clock.now() + Math.max(patience, UNDECIDED_MS)
    for (let pause = FIRST_PAUSE_MS; ; pause = Math.min(2 * pause, LAST_PAUSE_MS)) {
      try {
        return await runSection(asked, begin)
      } catch (error) {
        if (isRunning || !isUnknown(error)) throw error
        end ??= clock.now() + UNDECIDED_MS
        const isHeld = isSplitVote(error) && (await pending.run(request, () => isHeldNow(client, request)))
        if (isHeld) clearSplitVote(error)
        if (isHeld || clock.now() >= end) throw error
      }
      const ms = Math.ceil(pause * Math.random())
      await pending.run(request, () => new Promise((resolve) => clock.after(ms, resolve)))
      if (client.isClosing) throw closedError('lock', request.key)
      asked = once
    }
  }

  try {
    return await (channels.acquire.hasSubscribers ? traceWithLock(client.redlock, request, start, run) : run(start))
  } catch (error) {
    if (!isRunning && isConfirmedContention(error)) return undefined // the function's own error may come from another lock
    throw error
  }
}

/** A round may end before slow nodes have named the holder. This waits for them. */
async function isHeldNow(client, { key, keys, callOptions }) {
  if (callOptions.limit > 1) return false // other permits may be free
  for (const one of keys ?? [key]) {
    const found = await client.inspect(one)
    const values = found.map(({ id, shared }) => ({ holder: shared ? `${id} shared` : id }))
    if (quorumNamesHolder(values, client.settings.native.quorum)) return true
  }
  return false
}
