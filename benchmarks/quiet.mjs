// Waits for a quiet machine. The load average lags by minutes, so right after a section it still shows that section's
// own processes, and would hide whether anything else is running.

import { availableParallelism, loadavg } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { showProgress } from './output.mjs'

const QUIET_LOAD_PER_CORE = 0.25
/** The load of an idle machine falls by 63% a minute, so this is enough to get from 50 to 0.5. */
const MAX_WAIT_MS = 300_000
/** Linux updates the load average this often. */
const POLL_MS = 5000

/**
 * If the machine stays busy, this only warns, because each section records the load at which it began.
 * @returns {Promise<void>}
 */
export async function waitForQuietMachine() {
  const quietLoad = QUIET_LOAD_PER_CORE * availableParallelism()

  for (let waitedMs = 0; waitedMs < MAX_WAIT_MS; waitedMs += POLL_MS) {
    const [load] = loadavg()
    if (load <= quietLoad) return

    showProgress(`waiting for the load to fall from ${load.toFixed(2)} to ${quietLoad}`)
    await sleep(POLL_MS)
  }
  console.warn(
    `\nThe machine is still busy after ${MAX_WAIT_MS / 1000} s. Measure this section again when it is quiet.`,
  )
}
