// Finds the commands that an ACL denies, among those which the test locks of `quorlock doctor` do not reach.

import type { NodeFailure } from '../../../src/binding/binding'
import { type AdminNode, isErrorReply, type Reply, send } from '../../admin/connection'
import { loadNative } from '../../runtime/load-native'

export interface DeniedCommand {
  name: string
  consequence: string
  failure: NodeFailure
}

const NO_HOLDER = 'a try-lock on a held key fails as in an outage'

/** Each command with the arguments after its key, and what goes wrong without it. None of them creates the key. */
const PROBES: readonly (readonly [name: string, args: number[], consequence: string])[] = [
  ['GETRANGE', [0, 0], NO_HOLDER],
  ['PTTL', [], NO_HOLDER],
  ['EXISTS', [], 'shared locks fail, and an array of keys can take some of them in vain'],
  ['ZREMRANGEBYSCORE', [0, 0], 'shared locks stay until they expire'],
]

/** An ACL denies a command whether or not its key exists. */
export async function findDeniedCommands(node: AdminNode, prefix: string): Promise<DeniedCommand[]> {
  const key = `${prefix}${loadNative().PROBE_INFIX}read`
  // If the connection fails, `send` records that in the node.
  const replies: Reply[] = await send(node, ...PROBES.map(([name, args]) => [name, key, ...args])).catch(() => [])

  return PROBES.flatMap(([name, , consequence], i) => {
    const reply = replies[i]
    return isErrorReply(reply) ? { name, consequence, failure: { code: reply.code, message: reply.error } } : []
  })
}
