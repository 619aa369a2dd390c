import { readFileSync } from 'node:fs'
import os from 'node:os'
import path from 'node:path'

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
