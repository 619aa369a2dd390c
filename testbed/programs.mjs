// Finds server executables, either on the PATH or in the folders that distributions keep off the PATH.

import { accessSync, constants, readdirSync } from 'node:fs'
import { delimiter, join } from 'node:path'

const DEBIAN_POSTGRES = '/usr/lib/postgresql'

/** Where `npm run setup -- rabbitmq` installs the broker and its Erlang. */
export const RABBITMQ_FOLDER = join(import.meta.dirname, 'packages/rabbitmq')

export const isRabbitmqInstalled = () => isExecutable(join(RABBITMQ_FOLDER, 'bin', 'rabbitmq-server'))

/** Returns the program's path, or null. If Debian has several versions installed, it chooses the newest. */
export function findProgram(name) {
  return (
    folders()
      .map((folder) => join(folder, process.platform === 'win32' ? `${name}.exe` : name))
      .find(isExecutable) ?? null
  )
}

function folders() {
  const path = (process.env.PATH ?? '').split(delimiter).filter(Boolean)
  return [...path, '/usr/sbin', '/usr/local/sbin', ...postgresFolders()]
}

/** Debian keeps the PostgreSQL programs of each major version in a separate folder. */
function postgresFolders() {
  try {
    const versions = readdirSync(DEBIAN_POSTGRES).sort((a, b) => Number(b) - Number(a))
    return versions.map((version) => join(DEBIAN_POSTGRES, version, 'bin'))
  } catch (error) {
    if (error.code === 'ENOENT') return []
    throw error
  }
}

function isExecutable(path) {
  try {
    accessSync(path, constants.X_OK)
    return true
  } catch {
    return false
  }
}
