// Many frameworks send an error's `message` to their clients, so keys and addresses go into its `detail` and its stack.

/** Gives a new error its `detail`. Some loggers and test runners print only the stack, and others the properties. */
export function withDetail<E extends Error>(error: E, detail: string): E & { detail: string } {
  const { stack, message } = error
  // With an `Error.prepareStackTrace` of the application's, the stack can be anything.
  if (typeof stack === 'string') error.stack = stack.replace(message, () => detail)
  return Object.assign(error, { detail })
}
