// Imitates the latency of a network with a proxy in front of each server. The proxies run in the benchmark's main
// process, which is otherwise idle, because each library runs in a process of its own.

import { once } from 'node:events'
import { connect } from 'node:net'
import { TcpProxy } from '../testbed/proxy.js'
import { median } from './measurements.mjs'

/** The default delay in each direction. Timers are not exact, so the round trip that results is measured. */
const DELAY_MS = 1

/**
 * @param {import('../testbed/cluster.js').Cluster} cluster
 * @param {number} [delayMs] in each direction
 */
export async function delayNetwork(cluster, delayMs = DELAY_MS) {
  const proxies = await Promise.all(cluster.ports.map((port) => TcpProxy.start(port)))
  for (const proxy of proxies) {
    proxy.toServer.delay(delayMs)
    proxy.toClient.delay(delayMs)
  }

  return {
    urls: proxies.map(({ port }) => `redis://127.0.0.1:${port}`),
    roundTripMs: await measureRoundTrip(proxies[0].port),
    stop: () => Promise.all(proxies.map((proxy) => proxy.stop())),
  }
}

async function measureRoundTrip(port) {
  const socket = connect({ host: '127.0.0.1', port, noDelay: true })
  const times = []
  while (times.length < 101) {
    const start = performance.now()
    socket.write('PING\r\n')
    await once(socket, 'data')
    times.push(performance.now() - start)
  }
  socket.destroy()
  return median(times)
}
