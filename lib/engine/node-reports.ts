// Reports that native code sends without a call: a node has another state, a warning, a panic, or a node needs its
// password and certificates for a new connection.

import { channels, publishNode } from '../diagnostics'
import { panicError } from '../errors/messages'
import { describeErrorType, describeType } from '../format'
import { IS_RELEASED, internals, Lock } from '../lock'
import { parseTls } from '../options/tls'
import { NO_VOTES } from '../votes'
import { warnInternal } from '../warnings'
import { Completion } from './completion'

/**
 * Returns a function that takes all reports, and handles them after the batch, since that runs user code.
 *
 * @param {import('./client').RedlockClient} client
 */
export function createReportReader(client) {
  const { nativeClient, completionQueue } = client
  const handle = reportHandler(client)
  return () => {
    for (let report = nativeClient.takeReport(); report !== null; report = nativeClient.takeReport()) {
      const taken = report
      completionQueue.afterBatch(() => handle(taken))
    }
  }
}

/**
 * @param {import('./client').RedlockClient} client
 * @returns {(report: import('../../src/binding/binding').ReportDetail) => void}
 */
function reportHandler(client) {
  const { settings, emitter, nativeClient, redlock } = client
  const helpToStart = startHelper(emitter)
  return ({ type, node, code, message }) => {
    const name = settings.names[node]
    if (type === 'warning') emitter.warn(code, `${name}: ${message}`)
    else if (type === 'broken') breakDown(client, message)
    else if (type === 'credentials') giveCredentials(settings.credentialProviders[node], node, name, nativeClient)
    else {
      const error = code == null ? undefined : errorOf(code, message)
      helpToStart(name, error)
      if (channels.node.hasSubscribers) publishNode(redlock, name, type, error)
      if (error === undefined) emitter.emit('nodeUp', { node: name })
      else emitter.emit('nodeDown', { node: name, state: type, error })
    }
  }
}

/** More text follows if a Sentinel or a cluster has named the address. */
const REFUSED_HERE = /^connect to (?:127\.0\.0\.1|\[::1\]):(\d+): .*refused(?:.*\(os error \d+\))?$/i

/**
 * If this machine refuses the first connection to a node, a new user may have no server yet. So one warning says how to start it.
 */
function startHelper(emitter) {
  const known = new Set()
  let hasWarned = false
  return (node, error) => {
    const [, port] = REFUSED_HERE.exec(error?.message) ?? []
    if (!hasWarned && port !== undefined && !known.has(node)) {
      hasWarned = true
      emitter.warn('NO_SERVER', `${node} refused the connection. ${howToStart(port)}`)
    }
    known.add(node)
  }
}

const howToStart = (port) =>
  `To start a server there, run \`docker run -d -p 127.0.0.1:${port}:6379 redis\`, or without Docker \`redis-server --port ${port}\`, ` +
  'which `brew install redis` (macOS) and `sudo apt install redis-server` (Debian, Ubuntu) install'

const errorOf = (code, message) => Object.assign(new Error(message ?? code), { code })

/** If a function of the user fails or returns a wrong value, the node is down, and its error says why. */
async function giveCredentials(credentialProviders, node, name, nativeClient) {
  const { credentials, failure } = await requestCredentials(credentialProviders, name)
  try {
    if (failure === undefined) nativeClient.giveCredentials(node, ...credentials)
    else nativeClient.lackCredentials(node, failure.isTls, failure.reason)
  } catch (error) {
    warnInternal('credentials could not be passed on', error)
  }
}

/** Calls the functions that the user has given for the passwords and the TLS options of a node. */
export async function requestCredentials({ password, tls, sentinelPassword }, name) {
  let failure
  const ask = async (kind, give, parse) => {
    try {
      return give && parse(await answerOf(give))
    } catch (error) {
      failure ??= { isTls: kind === 'tls', reason: `the ${kind} function of ${name} failed: ${error.message}` }
    }
  }
  const credentials = await Promise.all([
    ask('password', password, checkPassword),
    ask('tls', tls, parseGivenTls),
    ask('sentinelPassword', sentinelPassword, checkPassword),
  ])
  return { credentials, failure }
}

/** The text of the function's own error may have the secret, as that of JSON.parse has. So the new error names only its kind. */
async function answerOf(give) {
  try {
    return await give()
  } catch (error) {
    throw new Error(describeErrorType(error))
  }
}

const parseGivenTls = (value) => parseTls('tls', value)

function checkPassword(value) {
  if (typeof value === 'string' && value !== '') return value
  throw new TypeError(
    `it must return a non-empty string; got ${value === '' ? 'an empty string' : describeType(value)}`,
  )
}

/**
 * After a panic, native code answers nothing any more. So this rejects all calls and ends all locks. It runs user code:
 * abort listeners and listeners of `lost`.
 *
 * @param {import('./client').RedlockClient} client
 */
function breakDown(client, message) {
  const lost = []
  for (const lock of client.locks.splice(0)) {
    if (!(lock instanceof Lock)) continue
    if (!lock[IS_RELEASED] && internals.lose(lock, 'broken', NO_VOTES)) lost.push(lock)
    lock.release()
    internals.released(lock, Completion.UNKNOWN)
  }
  client.rejectCalls(panicError)
  client.calls = []
  client.heldCount = 0
  client.route.pending = 0
  if (client.onProgress !== null) client.onProgress()
  const cure = 'Its locks are lost. Create a new Redlock, and report this with what stderr says of the panic'
  client.emitter.warn('INTERNAL', `native code has panicked, which ends this Redlock: ${message}. ${cure}`)
  for (const lock of lost) client.reportLoss(lock, 'broken')
}
