'use strict'

// Compiles LD_PRELOAD shims, which replace libc functions in one process. Each shim is a C file in this directory.

const { spawnSync } = require('node:child_process')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')

let folder
/** A temporary folder that is removed when this process exits. */
function getTempDir() {
  if (!folder) {
    folder = fs.mkdtempSync(path.join(os.tmpdir(), 'quorlock-shim-'))
    process.on('exit', () => fs.rmSync(folder, { recursive: true, force: true }))
  }
  return folder
}

const built = new Map()
/** Compiles a shim once. Returns `{ library }`, or `{ failure }` if there is no working C compiler. */
function build(name) {
  return built.getOrInsertComputed(name, () => {
    const library = path.join(getTempDir(), `${name}.so`)
    const args = ['-shared', '-fPIC', '-O2', '-Wall', '-Wextra', '-Werror', '-o', library]
    const source = path.join(__dirname, `${name}.c`)
    const { status, error, stderr } = spawnSync('cc', [...args, source], { encoding: 'utf8', timeout: 60_000 })
    return status === 0 ? { library } : { failure: error?.message ?? stderr }
  })
}

/** The path of the compiled shim. */
function getShimPath(name) {
  const { library, failure } = build(name)
  if (failure) throw new Error(`${name} could not be compiled: ${failure}`)
  return library
}

/** Returns the reason to skip tests that need this shim, or false if they can run. They are never skipped in CI. */
function getShimSkipReason(name) {
  if (process.env.CI) return false
  if (process.platform !== 'linux') return 'LD_PRELOAD is for Linux'
  const { failure } = build(name)
  return failure ? `${name} could not be compiled: ${failure}` : false
}

module.exports = { getTempDir, getShimPath, getShimSkipReason }
