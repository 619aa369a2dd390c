import { unwrapProxy } from './proxy'

const TYPE = 'QuorlockWarning'

/** @param {string} code without the prefix `QUORLOCK_` */
export function warn(code, message, error = undefined) {
  const detail = error?.stack === undefined ? undefined : String(error.stack)
  process.emitWarning(message, { type: TYPE, code: `QUORLOCK_${code}`, detail })
}

/** The warnings that this process has given already, of those that it gives only once. */
const given = new Set()

/** Returns true only the first time for each name. */
export function isFirstWarning(name) {
  return !given.has(name) && Boolean(given.add(name))
}

/** Reports a defect of this package, whose error must not reach the user's code. */
export const warnInternal = (what, error) => warn('INTERNAL', `${what}: ${getErrorMessage(error)}`, error)

export function getErrorMessage(error) {
  try {
    return String(error instanceof Error ? error.message : error)
  } catch {
    return 'a value that no text can be made of'
  }
}

/** The method by which an instance passes a warning to its log. All copies of this package share the symbol. */
export const WARN = Symbol.for('quorlock.warn')

/** Warns through the log of an instance, or of the process if the instance is a test's mock. */
export function warnThrough(redlock, code, message) {
  const instance = unwrapProxy(redlock)
  if (typeof instance[WARN] === 'function') instance[WARN](code, message)
  else warn(code, message)
}
