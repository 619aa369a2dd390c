// Describes the build outputs: the addon's path and size limit, and whether the addon and `dist/` are up to date.

import { existsSync, readdirSync, readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'

export const root = join(import.meta.dirname, '../..')

/**
 * Size limit of the stripped addon. It is twice the largest addon that has been measured, the one for Linux x64, so that
 * it does not stop a release on a platform that nobody has measured.
 */
export const sizeLimitBytes = 2 * 4_440_248

/**
 * Whether these are the contents of a debug build, which alone exports `panicIn`. The size cannot tell, because macOS
 * and Windows keep debug information in separate files.
 */
export function isDebugBuild(contents) {
  return contents.includes('panicIn')
}

const sources = ['src', 'crates', 'Cargo.toml', 'Cargo.lock']

export function addonPath() {
  return join(root, 'native', `quorlock.${platformName()}.node`)
}

/**
 * The platform as the addon's file name has it. `lib/runtime/load-native.ts` finds the same name in a faster way, but these scripts run
 * before it has been compiled.
 */
function platformName() {
  const { platform, arch } = process
  if (platform === 'win32') return `win32-${arch}-msvc`
  if (platform !== 'linux') return `${platform}-${arch}`

  process.report.excludeNetwork = true // otherwise the report looks up the name of each open socket
  return `linux-${arch}-${process.report.getReport().header.glibcVersionRuntime ? 'gnu' : 'musl'}`
}

/** Whether the addon is newer than every source. Without `release`, a debug build will do. */
export function isAddonFresh({ release = true } = {}) {
  const addon = statSync(addonPath(), { throwIfNoEntry: false })
  if (!addon || (release && addon.size >= sizeLimitBytes)) return false
  if (release && isDebugBuild(readFileSync(addonPath()))) return false
  return sources.every((name) => newestMs(join(root, name)) <= addon.mtimeMs)
}

/** Whether `dist/` of both packages is newer than the TypeScript sources. The compilation writes `index.d.mts` last. */
export function isDistFresh() {
  const last = statSync(join(root, 'dist', 'index.d.mts'), { throwIfNoEntry: false })
  if (last === undefined || !existsSync(join(root, 'packages/redlock/dist/index.js'))) return false
  return ['lib', 'packages/redlock/src'].every((name) => newestMs(join(root, name)) <= last.mtimeMs)
}

function newestMs(path) {
  const stat = statSync(path, { throwIfNoEntry: false })
  // A missing source (a first build has no Cargo.lock) makes the addon stale.
  if (!stat) return Number.POSITIVE_INFINITY
  if (!stat.isDirectory()) return stat.mtimeMs
  // The folder itself counts too: a deleted file changes only its folder.
  return Math.max(stat.mtimeMs, ...readdirSync(path).map((name) => newestMs(join(path, name))))
}
