import { parseLockValue } from '../lock-value'

export function decodeStats(detail, { names, native: { quorum } }) {
  const { held, waiting, acquired, contended, timedOut, aborted, lost, extended, renewedLate, released } = detail
  const nodes = detail.nodes.map(({ state, code, message, p50, p99 }, i) => {
    const node = { name: names[i], state, rtt: { p50, p99 } }
    if (code != null || message != null) node.error = [code, message].filter(Boolean).join(' ')
    return node
  })
  const calls = { held, waiting, acquired, contended, timedOut, aborted }
  const locks = { lost, extended, renewedLate, released }
  const stats = { ...calls, ...locks, degraded: false, quorum, nodes, otherNodes: detail.otherNodes }
  return detail.oldest == null ? stats : { ...stats, oldest: detail.oldest }
}

/** stats() after close(): the counters stay. */
export const toClosedStats = (stats) => ({
  ...stats,
  held: 0,
  waiting: 0,
  nodes: stats.nodes.map(({ name, rtt }) => ({ name, state: 'closed', rtt })),
})

export function decodeInspections(inspections, names) {
  return inspections.map(({ node, held, value, remaining, error }) => {
    const made = { node: names[node], held }
    if (value != null) Object.assign(made, parseLockValue(value) ?? { id: value })
    if (remaining != null) made.remaining = remaining
    if (error != null) made.error = error.replace(/^(\S+) (?=\1 )/, '') // the server's text may begin with the code, too
    return made
  })
}
