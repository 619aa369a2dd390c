// Why a node has failed. The results of `stats()` and `inspectLock()` show that to users as one text. They also carry
// the parts of that text in a hidden property, so that our own code does not depend on its wording.

import type { NodeFailure } from '../../src/binding/binding'
import type { Inspection, NodeStats } from '../types'

export type Fault = Pick<NodeFailure, 'code' | 'message' | 'symptom'>

const FAULT = Symbol.for('quorlock.fault')

/** Sets the `error` that users see, and keeps the fault for `getFault`. */
export function setFault(target: Inspection | NodeStats, fault: Fault): void {
  target.error = formatFault(fault)
  Object.defineProperty(target, FAULT, { value: fault })
}

export function getFault(target: Inspection | NodeStats): Fault | undefined {
  return Reflect.get(target, FAULT)
}

/** Joins the code and the message of a node's error. A message from Redis may already begin with the code. */
export function formatFault(fault: { code?: string | undefined; message?: string | undefined }): string {
  const { code = '', message = '' } = fault
  return message.startsWith(code) ? message : `${code} ${message}`.trim()
}
