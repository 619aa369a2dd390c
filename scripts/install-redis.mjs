// Installs redis-server on a macOS or Windows runner of GitHub Actions, for the later steps of the job.

import { execFileSync } from 'node:child_process'
import { appendFileSync, mkdtempSync, readdirSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { download } from './support/download.mjs'

/** Redis has no official build for Windows. This one is a community build of its sources with MSYS2. */
const windowsBuild = {
  url: 'https://github.com/redis-windows/redis-windows/releases/download/7.2.8/Redis-7.2.8-Windows-x64-msys2.zip',
  sha256: 'aa6d4206a08d1189dd7a57c78201540a53b12350e1ad09ee7caca04120600656',
}

if (process.platform === 'darwin') execFileSync('brew', ['install', 'redis'], { stdio: 'inherit' })

const program = process.platform === 'win32' ? await installOnWindows() : 'redis-server'
execFileSync(program, ['--version'], { stdio: 'inherit' })
if (process.env.GITHUB_ENV) appendFileSync(process.env.GITHUB_ENV, `QUORLOCK_TEST_REDIS_SERVER=${program}\n`)

/** Returns the path of the server without `.exe`, because the tests derive the path of redis-cli from its ending. */
async function installOnWindows() {
  const folder = mkdtempSync(join(process.env.RUNNER_TEMP ?? tmpdir(), 'redis-'))
  const archive = join(folder, 'redis.zip')
  await download(windowsBuild, archive)

  // In Git Bash, the first `tar` on the PATH is GNU's, which cannot read a zip file.
  execFileSync(join(process.env.SystemRoot, 'System32', 'tar.exe'), ['-xf', archive, '-C', folder])
  const server = readdirSync(folder, { recursive: true }).find((name) => name.endsWith('redis-server.exe'))
  return join(folder, server.replace(/\.exe$/, ''))
}
