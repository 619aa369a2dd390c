import { setTimeout as sleep } from 'node:timers/promises'

/** It gives up before the test of the samples kills the driver, which would leave frozen processes behind. */
export async function until(condition) {
  const deadline = AbortSignal.timeout(45_000)
  while (!(await condition())) await sleep(10, null, { signal: deadline })
}
