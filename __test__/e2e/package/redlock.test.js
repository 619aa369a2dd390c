'use strict'

// The two `file:` lines of docs/reference/migration.md, which replace redlock before quorlock is published.

const assert = require('node:assert/strict')
const { execFileSync } = require('node:child_process')
const fs = require('node:fs')
const path = require('node:path')
const { test } = require('node:test')
const { node, pack, root, temporaryFolder } = require('./packed')

test("the migration guide's package.json lines install quorlock-redlock in place of redlock, and the swap can be reverted", () => {
  const folder = temporaryFolder('migrated')
  const page = fs.readFileSync(path.join(root, 'docs', 'reference', 'migration.md'), 'utf8')
  const [lines] = page.match(/^"quorlock": "file:.+\n"redlock": "file:.+$/m)
  const npm = (...args) => execFileSync('npm', args, { cwd: folder, stdio: 'pipe' })
  const install = (dependencies) => {
    fs.writeFileSync(path.join(folder, 'package.json'), `{ "dependencies": { ${dependencies} } }`)
    npm('install', '--prefer-offline', '--no-audit', '--no-fund')
    return JSON.parse(fs.readFileSync(path.join(folder, 'node_modules', 'redlock', 'package.json'), 'utf8')).name
  }
  fs.copyFileSync(pack().tarball, path.join(folder, path.basename(pack().tarball)))
  npm('pack', path.join(root, 'packages', 'redlock'))
  assert.equal(install(lines), 'quorlock-redlock')
  const program = "import Redlock, { Lock } from 'redlock'; console.log(Lock === Redlock.Lock)"
  assert.equal(node(folder, '--input-type=module', '-e', program), 'true')
  assert.equal(install('"redlock": "^5.0.0-beta.2"'), 'redlock')
})
