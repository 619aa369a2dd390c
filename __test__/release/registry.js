'use strict'

// A Verdaccio on loopback. It keeps our packages to itself, and fetches all others from the usual registry.

const fs = require('node:fs')
const path = require('node:path')
const { Child } = require('../../testbed/child')
const { freePort } = require('../../testbed/ports')
const { temporaryFolder } = require('../e2e/package/packed')

/**
 * Returns the registry's `url`, and an `env` with which the package managers use it. That environment hides the user's
 * `.npmrc`, so no command has a login for a public registry.
 */
async function startRegistry(t, verdaccio, upstream) {
  const folder = temporaryFolder('registry')
  const address = `127.0.0.1:${await freePort()}`
  const url = `http://${address}/`

  const config = {
    listen: address,
    storage: path.join(folder, 'storage'),
    max_body_size: '100mb',
    log: { type: 'stdout', level: 'error' },
    uplinks: { upstream: { url: upstream, timeout: '5m', maxage: '1h' } },
    packages: {
      'quorlock*': { access: '$all', publish: '$all' },
      '**': { access: '$all', proxy: 'upstream' },
    },
  }
  const configFile = path.join(folder, 'config.yaml')
  fs.writeFileSync(configFile, JSON.stringify(config))

  const child = new Child(verdaccio, { args: ['--config', configFile] })
  t.after(() => child.stop())
  await child.message((message) => message.verdaccio_started, 120_000)

  // npm does not publish without a token, even if the registry needs none.
  const npmrc = path.join(folder, 'npmrc')
  fs.writeFileSync(npmrc, `//${address}/:_authToken=rehearsal\naudit=false\nloglevel=error\n`)

  const env = {
    npm_config_userconfig: npmrc,
    npm_config_registry: url,
    pnpm_config_userconfig: npmrc,
    pnpm_config_registry: url,
    YARN_REGISTRY: url,
    YARN_CACHE_FOLDER: path.join(folder, 'yarn'),
  }
  return { url, env }
}

module.exports = { startRegistry }
