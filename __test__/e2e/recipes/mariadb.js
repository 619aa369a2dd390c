'use strict'

const { writeFileSync } = require('node:fs')
const { Server } = require('../../../testbed/server.mjs')

/**
 * Starts a MariaDB server on a unix socket. It needs no accounts, because its folder is closed to others, and no system
 * tables.
 *
 * @returns {Promise<{ url: string, stop(): Promise<void> }>}
 */
function startMariadb() {
  return Server.start('mariadb', async (server) => {
    const socket = server.path('mariadb.sock')
    const init = server.path('init.sql')
    writeFileSync(init, 'CREATE DATABASE test;\n')
    await server.serve('mariadbd', [
      ...['--no-defaults', '--skip-grant-tables', '--skip-networking', '--performance-schema=OFF'],
      ...[`--datadir=${server.folder}`, `--socket=${socket}`, `--init-file=${init}`],
      ...['--innodb-buffer-pool-size=16M', '--innodb-log-file-size=4M', '--innodb-flush-log-at-trx-commit=0'],
      '--innodb-use-native-aio=OFF', // containers often withhold io_uring
    ])
    return `mysql://root@localhost/test?socketPath=${encodeURIComponent(socket)}`
  })
}

module.exports = { startMariadb }
