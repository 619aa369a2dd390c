// The value of a lock's keys, as in `0197a3…d4 orders@pod-7f9c:17`: the id, and the process that holds the lock. If it shares the
// key, ` shared` follows. Other lock libraries write an id alone. Any other text may belong to another application, and must
// not reach our messages.

import { readFileSync } from 'node:fs'
import os from 'node:os'
import path from 'node:path'

const VALUE = /^([0-9a-f]{32})(?: ([\w.-]+@[\w.-]+:\d+))?( shared)?$/

/** What operators write in place of an id, to take a lock from its holder. The key stays locked until its time is over. */
export const REVOKED_ID = 'f'.repeat(32)

/** An id begins with so many digits of its time. */
const TIME_DIGITS = 12

/** @returns {{ id: string, heldBy?: string, shared?: true } | null} null if it is no lock's value */
export function parseLockValue(text) {
  const found = VALUE.exec(text)
  if (found === null) return null
  const [, id, heldBy, shared] = found
  return { id, ...(heldBy && { heldBy }), ...(shared && { shared: true }) }
}

/**
 * For how many ms the process has held the lock. Undefined if that is unknown, or if another library may have made the id.
 *
 * @param {string} id
 * @param {string | undefined} heldBy
 * @param {number | null | undefined} idTime the time with which ids begin now, by the servers' clocks, if it is known
 */
export function computeHeldFor(id, heldBy, idTime) {
  if (heldBy === undefined || idTime == null) return undefined
  const ms = idTime - Number.parseInt(id.slice(0, TIME_DIGITS), 16)
  return ms < 0 ? undefined : ms
}

/** A part of a process's name. */
const plain = (text) => text.replace(/[^A-Za-z0-9._-]/g, '-')

/** @returns {string} the name of this process. The whole value has at most 128 bytes, since a refused call reads no more */
export function createClientName(service = serviceName(process.env)) {
  const name = plain(os.hostname())
  // What tells hosts apart is at either end, before the domain.
  const host = name.length > 44 ? name.split('.')[0] : name
  return `${plain(service.replace(/^@/, '')).slice(0, 32)}@${host.slice(0, 8)}${host.slice(8).slice(-36)}:${process.pid}`
}

/** The name by which operators know this process. */
function serviceName(env) {
  // PM2 starts a script of its own, which loads the application. Its default name is that of the application's script.
  const main = env.pm_exec_path ?? process.argv[1] ?? ''
  const script = path.parse(main).name
  const inPm2 = env.pm_exec_path !== undefined && env.name !== script && env.name
  return env.OTEL_SERVICE_NAME || inPm2 || env.npm_package_name || packageName(path.dirname(main)) || script || 'node'
}

/** The name in the nearest package.json that has one. Builds write some without a name. */
function packageName(folder) {
  try {
    const { name } = JSON.parse(readFileSync(path.join(folder, 'package.json'), 'utf8'))
    if (typeof name === 'string' && name !== '') return name
  } catch {} // no file, or no JSON
  const parent = path.dirname(folder)
  return parent === folder ? undefined : packageName(parent)
}
