// Runs named tasks in a separate process, one at a time.

import { fork } from 'node:child_process'
import { once } from 'node:events'

/** For the child process. `tasks` maps names to functions. */
export async function serveTasks(tasks) {
  process.on('disconnect', () => process.exit()) // the parent has ended, so the connections must end too
  process.on('message', async ({ task, args }) => process.send((await tasks[task](...args)) ?? null))
  process.send('ready')
}

/** @returns {Promise<((task: string, ...args: unknown[]) => Promise<any>) & { kill(): void }>} */
export async function startProcess(file, args = []) {
  const child = fork(file, args)
  child.on('exit', (code) => {
    if (code) throw new Error(`a process of the measurement ended with ${code}`)
  })
  await once(child, 'message')
  const run = async (task, ...rest) => {
    child.send({ task, args: rest })
    const [answer] = await once(child, 'message')
    return answer
  }
  return Object.assign(run, { kill: () => child.kill('SIGKILL') })
}
