// Switches on the addon's debug log if NODE_DEBUG names quorlock. The lines are written in Rust, because the decisions
// that they explain are made there, often while this thread is busy.

import { debuglog } from 'node:util'
import type { NativeAddon } from '../runtime/load-native'

/** Call this before a client starts. The addon knows nodes only by their index, so the first line gives their names. */
export function startDebugLog(native: NativeAddon, nodeNames: readonly string[]): void {
  if (!debuglog('quorlock').enabled) return

  native.enableDebugLog()

  // The function that debuglog() returns would write to process.stderr, where a closed pipe is an 'error' event.
  const nodes = nodeNames.map((name, index) => `node ${index} is ${name}`)
  native.writeDebugLog(`new Redlock: ${nodes.join(', ')}`)
}
