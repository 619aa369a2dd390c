// A Postgres server on a unix socket. It syncs nothing to the disk, because it only lives as long as this program.

import { Server } from './server.mjs'

const DATABASE = 'postgres' // the one that initdb makes
const USER = 'example'

/** @param {object} [moreSettings] for postgresql.conf */
export function startPostgres(moreSettings) {
  const launch = async (server) => {
    const data = server.path('data')
    const options = ['--username', USER, '--auth', 'trust', '--encoding', 'UTF8', '--locale', 'C', '--no-sync']
    await server.run('initdb', ['--pgdata', data, ...options])
    const settings = {
      listen_addresses: '',
      unix_socket_directories: server.folder,
      shared_buffers: '16MB',
      fsync: 'off',
      ...moreSettings,
    }
    const args = Object.entries(settings).flatMap(([name, value]) => ['-c', `${name}=${value}`])
    await server.serve('postgres', ['-D', data, ...args])
    return `postgres://${USER}@/${DATABASE}?host=${encodeURIComponent(server.folder)}`
  }
  // SIGQUIT is the "immediate shutdown" of Postgres. After a SIGKILL, its child processes would go on for a while.
  return Server.start('postgres', launch, { stopSignal: 'SIGQUIT' })
}
