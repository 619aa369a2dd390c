// The processes that use quorlock, as `CLIENT LIST` shows them by the names of their connections.

import { ADMIN_CLIENT_NAME } from '../admin/connection'

/** The name of a connection, like `quorlock(orders@pod-7f9c:17_v0.1.0)-3fa91c2e5d7b8046`. The end is that of one process. */
const NAME = /quorlock\(([^@\s]+@[^\s]+:\d+)_v[^)\s]+\)\S*/

/** How people know a process, like `orders@pod-7f9c:17`. In containers, several can have the same label. */
export const labelOf = (name) => NAME.exec(name)[1]

/** A server may forbid names. Connections between servers have none, either. */
const isNameless = (line) => / name= /.test(line) && !/ flags=[MS]/.test(line)

/**
 * The processes in the answer to CLIENT LIST, by the names of their connections. Undefined if none has a name, but some
 * connection may be that of a process.
 *
 * @returns {Map<string, Set<number>> | undefined} with the databases that each uses
 */
export function connectedProcesses(list) {
  const processes = new Map()
  const lines = String(list).split('\n')
  for (const line of lines) {
    const name = NAME.exec(line)?.[0]
    if (name === undefined) continue
    processes.set(name, (processes.get(name) ?? new Set()).add(Number(/ db=(\d+)/.exec(line)?.[1])))
  }
  const areKnown =
    processes.size > 0 ||
    (lines.some((line) => line.includes(` name=${ADMIN_CLIENT_NAME} `)) && !lines.some(isNameless))
  return areKnown ? processes : undefined
}
