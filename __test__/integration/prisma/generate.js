'use strict'

const { execFileSync } = require('node:child_process')
const { resolveTool } = require('../../../testbed/peers')

/** Runs `prisma generate` for the schema of the project in `folder`. */
function generateClient(folder) {
  const main = resolveTool('prisma/build/index.js')
  execFileSync(process.execPath, [main, 'generate'], { cwd: folder, stdio: 'pipe' })
}

module.exports = { generateClient }
