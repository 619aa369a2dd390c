// `npm run bench` installs Redis and the libraries that we compare against if they are missing, and then runs the
// benchmark, which starts its own servers.

import { ensurePackages, ensureRedis } from './support/install-prerequisites.mjs'
import { startWithAddon } from './support/start.mjs'

async function prepare() {
  await ensurePackages('testbed/packages')
  await ensureRedis()
}

await startWithAddon('benchmarks/bench.mjs', { prepare })
