// Loads the native addon of this platform. No other file knows where native code lives.

import { existsSync, readFileSync } from 'node:fs'
import path from 'node:path'

// The package's folder. An ESM bundle has no __dirname, and no use for the folder.
const root = typeof __dirname === 'undefined' ? path.sep : path.join(__dirname, '..')

let loaded

/** @returns {typeof import('../src/binding/binding')} */
export function loadNative() {
  loaded ??= load(platformName())
  return loaded
}

/**
 * The part of the file's name that the napi CLI gives: linux-x64-gnu, linux-arm64-musl, darwin-arm64, win32-x64-msvc.
 */
export function platformName() {
  const { platform, arch } = process
  if (platform === 'win32') return `win32-${arch}-msvc`
  return platform === 'linux' ? `linux-${arch}-${usesMusl() ? 'musl' : 'gnu'}` : `${platform}-${arch}`
}

/** Bundlers find the addons by these `require`s. They accept a missing file only directly inside a `try`. */
export function load(platform) {
  const file = path.join(root, 'native', `quorlock.${platform}.node`)
  try {
    const twin = loadedTwin(file)
    if (twin !== undefined) return open(twin)
    switch (platform) {
      case 'darwin-arm64':
        return require('../native/quorlock.darwin-arm64.node')
      case 'darwin-x64':
        return require('../native/quorlock.darwin-x64.node')
      case 'linux-arm64-gnu':
        return require('../native/quorlock.linux-arm64-gnu.node')
      case 'linux-arm64-musl':
        return require('../native/quorlock.linux-arm64-musl.node')
      case 'linux-x64-gnu':
        return require('../native/quorlock.linux-x64-gnu.node')
      case 'linux-x64-musl':
        return require('../native/quorlock.linux-x64-musl.node')
      case 'win32-x64-msvc':
        return require('../native/quorlock.win32-x64-msvc.node')
    }
    // A clone was built on a platform without releases.
    if (existsSync(file)) return open(file)
  } catch (cause) {
    throw loadError(cause.code === 'MODULE_NOT_FOUND' ? missing(platform) : unusable(platform, cause), { cause })
  }
  throw loadError(unsupported(platform))
}

function open(file) {
  const addon = { exports: {} }
  process.dlopen(addon, file)
  return addon.exports
}

/**
 * The file from which another copy of the package has loaded the same addon. Two files would have two sets of
 * `'memory'` locks, so both copies use one file.
 */
function loadedTwin(file) {
  const files = loadedFiles()
  if (files.includes(file)) return undefined
  return files.find((other) => path.basename(other) === path.basename(file) && haveSameContent(other, file))
}

function haveSameContent(...files) {
  if (!files.every((file) => existsSync(file))) return false
  const [one, other] = files.map((file) => readFileSync(file))
  return one.equals(other)
}

/**
 * The libraries that are loaded: on Linux in all threads, elsewhere in this one. `process.report` lists them on every
 * platform, but takes 10 ms and waits for each worker thread that is busy in a synchronous call.
 */
function loadedFiles() {
  if (process.platform !== 'linux') return Object.keys(require.cache ?? {})
  try {
    return readFileSync('/proc/self/maps', 'utf8').match(/\/.+$/gm) ?? []
  } catch {
    return [] // no /proc here
  }
}

/** musl is one file with one of these names. The file of glibc is libc.so.6 or libc-2.31.so. */
function usesMusl() {
  return loadedFiles().some((file) => /\/(ld-musl-[^/]+|libc\.so)$/.test(file))
}

function loadError(message, options) {
  return Object.assign(new Error(message, options), { code: 'ERR_QUORLOCK_NATIVE_LOAD' })
}

function unsupported(platform) {
  const build = 'clone the repository, run "npm pack /path/to/clone" and install the file that it writes.'
  const help = {
    linux: `Use a system or an image for x64 or arm64. Docker runs one with "--platform linux/amd64". Or ${build}`,
    win32: 'Use the x64 version of Node.js. Windows on ARM runs it too.',
  }
  return `quorlock has no binary for ${platform}, only for Linux and macOS on x64 and arm64, and for Windows on x64.
${help[platform.split('-')[0]] ?? `To build it on this machine, ${build}`}`
}

function missing(platform) {
  const isClone = existsSync(path.join(root, 'Cargo.toml'))
  return `quorlock's binary for ${platform} is missing: native/quorlock.${platform}.node.
${
  isClone
    ? 'Run "npm run build" in the clone.'
    : `If the application is bundled or copied, take the .node file along, or mark quorlock as external.
If quorlock was installed from git, install it again without "--ignore-scripts".
Otherwise delete node_modules/quorlock and install again.`
}`
}

/** @type {[RegExp, string][]} what the system says, and what has to change then */
const CURES = [
  [/addons is disabled/, 'Start Node.js without --no-addons. With --permission, add --allow-addons.'],
  [/failed to map segment/, 'Either its file system is mounted with noexec, or the process can get no more memory.'],
  [/ELF|too short|GLIBC|No such file|mach-o|architecture|Win32/, 'Install quorlock on the system that runs it.'],
]

function unusable(platform, { message }) {
  const [, cure] = CURES.find(([words]) => words.test(message)) ?? []
  return `quorlock's binary for ${platform} cannot be loaded: ${message}${cure ? `\n${cure}` : ''}`
}
