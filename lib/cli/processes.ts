// Finds the processes that use quorlock on a node, from the connection names in the reply to `CLIENT LIST`.

import { ADMIN_CLIENT_NAME } from '../admin/connection'

/**
 * The name of a connection, such as `quorlock(orders@pod-7f9c:17_v0.1.0)-3fa91c2e5d7b8046`. The suffix is unique to one
 * process, and the captured part is the label of that process.
 */
const CONNECTION_NAME = /quorlock\(([^@\s]+@[^\s]+:\d+)_v[^)\s]+\)\S*/

/** The databases that each process uses, by the name of its connections. */
export type ConnectedProcesses = Map<string, Set<number>>

/**
 * Parses the reply to `CLIENT LIST`. Returns undefined if the processes are unknown, which is the case if no connection
 * has the name of a process and we cannot rule out that one is connected anyway.
 */
export function parseConnectedProcesses(reply: unknown): ConnectedProcesses | undefined {
  const processes: ConnectedProcesses = new Map()
  const lines = String(reply).split('\n')

  for (const line of lines) {
    const name = CONNECTION_NAME.exec(line)?.[0]
    if (name === undefined) continue

    processes.getOrInsertComputed(name, () => new Set()).add(Number(/ db=(\d+)/.exec(line)?.[1]))
  }
  if (processes.size > 0) return processes

  // A server may forbid connection names. So an empty result only counts if the list shows our own connection under its
  // name, and no client is anonymous.
  const showsOwnName = lines.some((line) => line.includes(` name=${ADMIN_CLIENT_NAME} `))
  return showsOwnName && !lines.some(isAnonymousClient) ? processes : undefined
}

/** Replication links (flags `M` and `S`) have no name either, but they are not clients. */
function isAnonymousClient(line: string): boolean {
  return / name= /.test(line) && !/ flags=[MS]/.test(line)
}

/**
 * The part of a connection name by which operators know the process, such as `orders@pod-7f9c:17`. In containers,
 * several processes can have the same label.
 */
export function getProcessLabel(connectionName: string): string {
  return CONNECTION_NAME.exec(connectionName)?.[1] ?? connectionName
}
