'use strict'

const { execFileSync } = require('node:child_process')
const path = require('node:path')

/** Runs `prisma generate` for the schema of the project in `folder`. */
function generateClient(folder) {
  const main = path.join(__dirname, 'node_modules', 'prisma', 'build', 'index.js')
  execFileSync(process.execPath, [main, 'generate'], { cwd: folder, stdio: 'pipe' })
}

module.exports = { generateClient }
