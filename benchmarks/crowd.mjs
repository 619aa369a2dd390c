// Measures how long it takes until each of many callers has held the same lock.

import { mapValues, medians, takeTurns } from './measurements.mjs'
import { showProgress } from './output.mjs'
import { now, overlaps, withProcesses } from './processes.mjs'

/** @returns {Promise<Map<string, { seconds: number, refused: number }>>} medians. `refused` callers had to ask again */
export async function measureCrowd(ids, rounds, setup) {
  const runs = await takeTurns(ids, rounds, async (id) => {
    const run = await serve(id, setup)
    showProgress(`${id}, ${run.seconds.toFixed(2)} s, ${run.refused} refused`)
    return run
  })
  return mapValues(runs, medians)
}

function serve(id, { processes, callers, work }) {
  return withProcesses(id, processes, async (all) => {
    const since = now()
    const spans = (await all('once', { callers, work })).flat()
    if (overlaps(spans)) throw new Error(`${id}: two callers held the lock at once`)
    const refused = spans.filter((span) => span.refused).length
    return { seconds: (Math.max(...spans.map(({ until }) => until)) - since) / 1000, refused }
  })
}
