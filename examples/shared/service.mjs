// Starts a service's processes, and all that they need: Postgres, a Redis for the queue, and three lock nodes.

import { startPostgres } from '../../testbed/postgres.mjs'
import { RedisServer } from '../../testbed/redis-server.js'
import { waitFor } from '../../testbed/wait.js'
import { Application } from './application.mjs'
import { Client } from './client.mjs'

/** Runs `main` in each process, with the servers' addresses in its environment. */
export async function startService({ main, processes = 1, env = {} }) {
  const servers = []
  const applications = []
  const close = async () => {
    for (const all of [applications, servers]) await Promise.all(all.map((one) => one.stop()))
  }
  const start = async (starting) => {
    const server = await starting
    servers.push(server)
    return server
  }
  try {
    const redis = Array.from({ length: 4 }, () => RedisServer.start())
    const [database, queue, ...nodes] = await Promise.all([startPostgres(), ...redis].map(start))
    const QUORLOCK_NODES = nodes.map(({ url }) => url).join(',')
    const urls = { DATABASE_URL: database.url, QUEUE_URL: queue.url, QUORLOCK_NODES }
    for (let i = 0; i < processes; i++) applications.push(new Application(main, { ...urls, ...env }))
    await Promise.all(applications.map((application) => application.launch()))
    return { applications, nodes, env: urls, client: new Client(...applications), close }
  } catch (error) {
    await close()
    throw error
  }
}

/** Resolves with the first truthy value of `condition`. The deadline only ends a run that has failed. */
export const soon = (condition, what) => waitFor(condition, { deadline: 600_000, every: 50, what })
