'use strict'

// `npm run release:version`, in a copy of the repository.

const assert = require('node:assert/strict')
const { execFileSync, spawnSync } = require('node:child_process')
const fs = require('node:fs')
const path = require('node:path')
const { test } = require('node:test')
const { version: current } = require('../../package.json')
const { node, root, temporaryFolder } = require('../e2e/package/packed')

const git = (cwd, ...args) => spawnSync('git', ['-c', 'safe.directory=*', ...args], { cwd, encoding: 'utf8' }).stdout
const setVersion = (folder, version) => node(folder, 'scripts/release/version.mjs', version)

function copyRepository() {
  const folder = temporaryFolder('version')
  for (const file of git(root, 'ls-files').trim().split('\n')) fs.cpSync(path.join(root, file), path.join(folder, file))
  git(folder, 'init')
  git(folder, 'add', '.')
  return folder
}

test('one command sets the version in all manifests and instructions, for a prerelease and then for its release', () => {
  const folder = copyRepository()

  for (const [previous, version] of [
    [current, '77.1.0-rc.1'],
    ['77.1.0-rc.1', '77.1.0'],
  ]) {
    setVersion(folder, version)

    node(folder, 'scripts/lock-files.mjs')
    for (const crate of ['quorlock', 'quorlock-redis']) {
      execFileSync('cargo', ['pkgid', '--frozen', `${crate}@${version}`], { cwd: folder })
    }
    const stale = [`quorlock[^ ]*[-^@]${previous}`, '^Until .* is on npm'].flatMap((pattern) => ['-e', pattern])
    assert.equal(git(folder, 'grep', ...stale, '--', ':!__test__'), '')
  }

  assert.match(git(folder, 'grep', '-h', '77.1.0', 'CHANGELOG.md'), /^## \[77\.1\.0\] - \d{4}-\d\d-\d\d\n$/)
})

test('an invalid version changes nothing', () => {
  const folder = copyRepository()
  assert.throws(() => setVersion(folder, '1.0'), /Invalid version/)
  assert.equal(git(folder, 'diff'), '')
})
