// For the drivers that send HTTP requests to a sample's controller.

import { waitFor } from '../../../../testbed/wait.js'

export async function serve(module, { startApp, require }) {
  const app = await startApp(module, { listen: true })
  const redlock = app.get(require('quorlock/nestjs').RedlockService)
  await redlock.connect()
  const url = await app.getUrl()
  return { app, redlock, request: (path, method = 'POST', signal) => fetch(`${url}/${path}`, { method, signal }) }
}

/** Asserts that a request waits while its key is held, and releases the key afterwards. Resolves with its body. */
export async function readAfterWait(redlock, key, send) {
  const lock = await redlock.acquire(key, 60_000)
  const response = send()
  await waitFor(() => redlock.stats().waiting === 1)
  await lock.release()
  const body = await (await response).text()
  await waitFor(() => redlock.stats().held === 0)
  return body
}
