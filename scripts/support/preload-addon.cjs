// Preloaded into each process and thread of `scripts/sanitizer.mjs` and `scripts/coverage.mjs`, to load the instrumented
// addon instead of the one in native/, in every copy of the package. It also removes LD_PRELOAD for child processes other
// than Node.js, so that they run without the sanitizer.

const childProcess = require('node:child_process')
const path = require('node:path')

const { dlopen } = process
process.dlopen = (module, file, ...rest) => {
  const isOurs = path.basename(file).startsWith('quorlock.')
  return dlopen.call(process, module, isOurs ? process.env.QUORLOCK_CHECKED_ADDON : file, ...rest)
}

for (const name of ['spawn', 'spawnSync']) {
  const start = childProcess[name]
  childProcess[name] = (program, args, options = {}) => {
    const { LD_PRELOAD, ...env } = options.env ?? process.env
    const isNode = program === process.execPath
    return start(program, args, isNode ? options : { ...options, env })
  }
}
