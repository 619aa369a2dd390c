// Process warnings, for problems that no call can report to its caller. They all have the type `QuorlockWarning` and a
// code that begins with `QUORLOCK_`, so that users can filter them. A warning about one instance goes through its
// `Emitter` instead, which lets the logger of `quorlock/nestjs` take it over.

import { getControl } from './control'

const WARNING_TYPE = 'QuorlockWarning'

/**
 * @param code without the prefix `QUORLOCK_`
 * @param error its stack becomes the `detail` of the warning
 */
export function warn(code: string, message: string, error?: unknown): void {
  process.emitWarning(message, { type: WARNING_TYPE, code: `QUORLOCK_${code}`, detail: getErrorStack(error) })
}

/** Reports a bug in this package, whose error must not reach the user's code. */
export function warnInternal(problem: string, error: unknown): void {
  warn('INTERNAL', `${problem}: ${getErrorMessage(error)}`, error)
}

/** Warns through the log of an instance. A test's mock has no such log, and gets a process warning instead. */
export function warnThrough(redlock: object, code: string, message: string): void {
  const control = getControl(redlock)

  if (control !== undefined) control.warn(code, message)
  else warn(code, message)
}

const seenWarnings = new Set<string>()

/** For warnings that are shown once per process: returns true only the first time that it is called with a name. */
export function isFirstWarning(name: string): boolean {
  if (seenWarnings.has(name)) return false

  seenWarnings.add(name)
  return true
}

/** The brand of a `LockError`, which errors/classes.ts gives it. */
const LOCK_ERROR = Symbol.for('quorlock.LockError')

/**
 * What our logs say about whatever was thrown: the `detail` of a `LockError`, and otherwise its message. Never throws,
 * even for a value that cannot be converted to a string.
 */
export function getErrorMessage(error: unknown): string {
  try {
    if (error instanceof Error && LOCK_ERROR in error && 'detail' in error) return String(error.detail)
    // Node.js gives this error no message, for example if no address of a host accepts the connection.
    if (isAggregateError(error) && error.message === '') return error.errors.map(getErrorMessage).join('; ')
    return String(error instanceof Error ? error.message : error)
  } catch {
    return 'a value that cannot be converted to a string'
  }
}

export function getErrorStack(error: unknown): string | undefined {
  const stack = (error as { stack?: unknown } | null | undefined)?.stack // anything can be thrown
  return stack === undefined ? undefined : String(stack)
}

/** `instanceof` would fail for an error of Node.js in a vm context. */
function isAggregateError(error: unknown): error is AggregateError {
  return Error.isError(error) && error.name === 'AggregateError'
}
