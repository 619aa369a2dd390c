'use strict'

// A project that has quorlock-redlock under the name of redlock, as its line in package.json puts it there.

const fs = require('node:fs')
const { createRequire } = require('node:module')
const path = require('node:path')
const { root, temporaryFolder } = require('../../e2e/package/packed')
const { PATIENT } = require('../../helpers/timeouts')

const peers = path.join(root, 'testbed/packages/node_modules')

/** @param {{ [name: string]: string }} files more files, by their paths in the project */
function makeProject(files = {}) {
  const folder = temporaryFolder('redlock')
  const modules = path.join(folder, 'node_modules')
  fs.cpSync(path.join(root, 'packages', 'redlock'), path.join(modules, 'redlock'), { recursive: true })
  for (const [name, text] of Object.entries(files)) fs.writeFileSync(path.join(folder, name), text)
  const packages = { quorlock: root, bluebird: path.join(peers, 'bluebird'), chai: path.join(peers, 'chai') }
  for (const [name, target] of Object.entries(packages)) {
    if (!fs.existsSync(path.join(modules, `${name}.js`))) fs.symlinkSync(target, path.join(modules, name), 'junction')
  }
  return folder
}

/** quorlock-redlock has no settings for timeouts, so this file of a project gives them to the quorlock that it loads. */
const PATIENT_QUORLOCK = {
  'node_modules/quorlock.js': `const quorlock = require(${JSON.stringify(root)})
    class Redlock extends quorlock.Redlock {
      constructor(options) { super({ ...${JSON.stringify(PATIENT)}, ...options }) }
    }
    module.exports = { ...quorlock, Redlock }`,
}

/** The originals, by their names in testbed/packages. */
const originals = {
  'redlock 4': 'redlock-4',
  'redlock 5': 'redlock-5',
  '@sesamecare-oss/redlock': '@sesamecare-oss/redlock',
}
const classOf = (library, version) =>
  version === '@sesamecare-oss/redlock' ? library.Redlock : (library.default ?? library)

const requireRedlock = (files = PATIENT_QUORLOCK) => createRequire(path.join(makeProject(files), 'index.js'))('redlock')

module.exports = { classOf, makeProject, originals, PATIENT_QUORLOCK, peers, requireRedlock }
