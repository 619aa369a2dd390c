// `npm run docs` serves the documentation site, and reloads a page whenever you save it.
//   npm run docs -- --host   serves it to your network, too. Other options of VitePress work in the same way
//   npm run docs -- build    builds the site into docs/.vitepress/dist, and tests its links and its search
// The site's tools are large, so they are installed only here, and not by `npm test` or `npm run demo`. The API
// reference is generated from the typings, which needs no Rust.

import { join } from 'node:path'
import { root } from './support/addon.mjs'
import { runCommand } from './support/command.mjs'
import { ensureDist } from './support/ensure-built.mjs'
import { ensurePackages } from './support/install-prerequisites.mjs'

const args = process.argv.slice(2)
const [command, ...options] = /^\w/.test(args[0] ?? '') ? args : ['dev', ...args]

await ensurePackages()
await ensurePackages('docs')
await ensureDist()

await run('node_modules/typedoc/bin/typedoc')
await run('node_modules/vitepress/bin/vitepress.js', command, '.', ...options)
if (command === 'build') await run('--test', '--test-reporter=spec', '.vitepress/check-site.mjs')

async function run(...args) {
  const { code } = await runCommand(process.execPath, args, { cwd: join(root, 'docs'), stream: true })
  if (code !== 0) process.exit(code)
}
