'use strict'

// The NestJS suite, with the latest versions of Nest's packages in place of the pinned ones.

const { execFileSync } = require('node:child_process')
const fs = require('node:fs')
const path = require('node:path')
const { temporaryFolder } = require('../e2e/package/packed')
const { findPackages } = require('../nestjs/consumer')
const { suite } = require('../nestjs/suite')

const VERSION = 12

const pinned = findPackages(VERSION)
const manifest = JSON.parse(fs.readFileSync(path.join(pinned, 'package.json'), 'utf8'))
for (const name of Object.keys(manifest.dependencies)) {
  if (name.startsWith('@nestjs/')) manifest.dependencies[name] = 'latest'
}

const folder = temporaryFolder('latest-nest')
fs.writeFileSync(path.join(folder, 'package.json'), JSON.stringify(manifest))
fs.copyFileSync(path.join(pinned, '.npmrc'), path.join(folder, '.npmrc'))
// A package that has yet to declare a new Nest among its peers should not keep the suite from running.
execFileSync('npm', ['install', '--force', '--ignore-scripts'], { cwd: folder, stdio: 'pipe' })

process.env.QUORLOCK_TEST_NEST_PACKAGES = folder
suite(VERSION)
