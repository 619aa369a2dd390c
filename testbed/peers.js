'use strict'

// Other lock libraries and third-party tools, in the versions that testbed/packages installs.

const { createRequire, registerHooks } = require('node:module')
const fs = require('node:fs')
const path = require('node:path')
const { pathToFileURL } = require('node:url')

const FOLDER = path.join(__dirname, 'packages')

/** The path of the file that `require(name)` would load in `folder`, which is given from the root of the repository. */
function resolveIn(folder, name) {
  try {
    return createRequire(path.join(__dirname, '..', folder, 'package.json')).resolve(name)
  } catch (error) {
    if (error.code !== 'MODULE_NOT_FOUND') throw error
    throw new Error(`${name} is not installed: npm ci --ignore-scripts --prefix ${folder}`, { cause: error })
  }
}

const resolveTool = (name) => resolveIn('testbed/packages/tools', name)

/** Loads a lock library or a Redis client. */
const loadPeer = (name) => require(resolveIn('testbed/packages', name))

/** Loads one of the packages that users combine with this one, such as `pg`. */
const loadTool = (name) => require(resolveTool(name))

/** Loads quorlock-redlock from this clone, where its two dependencies are not installed beside it. */
function loadDropIn() {
  const files = { quorlock: require.resolve('..'), bluebird: resolveIn('testbed/packages', 'bluebird') }
  const hooks = registerHooks({
    resolve: (name, context, resolveNext) =>
      Object.hasOwn(files, name)
        ? { url: pathToFileURL(files[name]).href, shortCircuit: true }
        : resolveNext(name, context),
  })

  try {
    return require('../packages/redlock')
  } finally {
    hooks.deregister()
  }
}

/** The name and version of the installed package, such as 'redlock 5.0.0-beta.2'. */
function getPeerVersion(name) {
  const file = path.join(FOLDER, 'node_modules', name, 'package.json')
  const { name: published, version: number } = JSON.parse(fs.readFileSync(file, 'utf8'))
  return `${published} ${number.replace(/^v/, '')}`
}

/** Each library is loaded on first use, so a test of one peer does not load the others. */
const peer = (name) => ({
  name,
  get api() {
    return loadPeer(name)
  },
  /** redlock 4 exports the class itself, and redlock 5 as its default. */
  get Redlock() {
    return this.api.Redlock ?? this.api.default ?? this.api
  },
})

const peers = {
  redlock4: peer('redlock-4'),
  redlock5: peer('redlock-5'),
  sesamecare: peer('@sesamecare-oss/redlock'),
  semaphore: peer('redis-semaphore'),
  universal: peer('redlock-universal'),
  /** The newest major version, for the benchmarks. */
  ioredis6: peer('ioredis-6'),
}

/** Wraps these clients for redlock-universal. */
function createUniversalAdapters(clients) {
  const { IoredisAdapter } = peers.universal.api
  return clients.map((client) => new IoredisAdapter(client))
}

module.exports = {
  peers,
  loadDropIn,
  loadPeer,
  loadTool,
  resolveIn,
  resolveTool,
  createUniversalAdapters,
  getPeerVersion,
}
