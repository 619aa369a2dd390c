// Loads the native addon for this platform, or explains why it cannot. No other file knows where the binaries are.
//
// This file must not import any other file of lib/ at run time, because its tests load a copy of it on its own.

import { existsSync, readFileSync } from 'node:fs'
import path from 'node:path'
import type * as binding from '../../src/binding/binding'

/** Everything that the addon exports. */
export type NativeAddon = typeof binding

// An ESM bundle has no __dirname, but it has no use for the package's directory either.
const PACKAGE_ROOT = typeof __dirname === 'undefined' ? path.sep : path.join(__dirname, '../..')

let addon: NativeAddon | undefined

export function loadNative(): NativeAddon {
  addon ??= assertAddon(load(platformName()))
  return addon
}

/** A bundler's loader for images and other assets turns the addon into its path or its content. */
export function assertAddon(loaded: NativeAddon): NativeAddon {
  if (typeof loaded?.acquire === 'function') return loaded

  const hint =
    'If you bundle your application, mark quorlock as external, or load .node files with the loader "copy" in esbuild ' +
    'or "node-loader" in webpack.'
  throw loadError(`quorlock's binary was not loaded as a native addon.\n${hint}`)
}

/** The platform as the napi CLI spells it in file names: linux-x64-gnu, darwin-arm64, win32-x64-msvc and so on. */
export function platformName(): string {
  const { platform, arch } = process
  if (platform === 'win32') return `win32-${arch}-msvc`
  if (platform === 'linux') return `linux-${arch}-${usesMusl() ? 'musl' : 'gnu'}`
  return `${platform}-${arch}`
}

/** musl is a single file with one of these two names, whereas glibc is called libc.so.6 or libc-2.31.so. */
function usesMusl(): boolean {
  return listLoadedFiles().some((file) => /\/(ld-musl-[^/]+|libc\.so)$/.test(file))
}

/**
 * Bundlers find the binaries through the literal `require` calls below, and tolerate a missing file only if its
 * `require` is directly inside a `try`. So do not compute the paths, or move the calls into a helper.
 */
export function load(platform: string): NativeAddon {
  const file = path.join(PACKAGE_ROOT, 'native', `quorlock.${platform}.node`)

  try {
    const loadedCopy = findLoadedCopy(file)
    if (loadedCopy !== undefined) return openAddon(loadedCopy)

    switch (platform) {
      case 'darwin-arm64':
        return require('../../native/quorlock.darwin-arm64.node')
      case 'darwin-x64':
        return require('../../native/quorlock.darwin-x64.node')
      case 'linux-arm64-gnu':
        return require('../../native/quorlock.linux-arm64-gnu.node')
      case 'linux-arm64-musl':
        return require('../../native/quorlock.linux-arm64-musl.node')
      case 'linux-x64-gnu':
        return require('../../native/quorlock.linux-x64-gnu.node')
      case 'linux-x64-musl':
        return require('../../native/quorlock.linux-x64-musl.node')
      case 'win32-x64-msvc':
        return require('../../native/quorlock.win32-x64-msvc.node')
    }

    // There is no prebuilt binary for this platform, but the user may have built one from source.
    if (existsSync(file)) return openAddon(file)
  } catch (error) {
    const cause = error as NodeJS.ErrnoException // `instanceof Error` would fail in a vm context, such as Jest's
    const message = cause.code === 'MODULE_NOT_FOUND' ? explainMissing(platform) : explainUnloadable(platform, cause)
    throw loadError(message, { cause })
  }

  throw loadError(explainUnsupported(platform))
}

function openAddon(file: string): NativeAddon {
  const addonModule = { exports: {} }
  process.dlopen(addonModule, file)
  return addonModule.exports as NativeAddon
}

/**
 * Finds the file from which another copy of this package has already loaded an identical addon. Two files would each
 * have their own set of `'memory'` locks, so both copies have to use the same one.
 */
function findLoadedCopy(file: string): string | undefined {
  const loadedFiles = listLoadedFiles()
  if (loadedFiles.includes(file)) return undefined

  return loadedFiles.find((other) => path.basename(other) === path.basename(file) && haveSameContent(other, file))
}

function haveSameContent(first: string, second: string): boolean {
  try {
    return readFileSync(first).equals(readFileSync(second))
  } catch {
    return false // a file is gone, or `--permission` hides it
  }
}

/**
 * Lists the loaded libraries: those of all threads on Linux, and otherwise those of this thread. `process.report` is
 * only the second choice, because it takes milliseconds and waits for any worker thread that is in a synchronous call.
 */
function listLoadedFiles(): string[] {
  const ofThisThread = () => Object.keys(require.cache ?? {})
  if (process.platform !== 'linux') return ofThisThread()

  try {
    return readFileSync('/proc/self/maps', 'utf8').match(/\/.+$/gm) ?? []
  } catch {
    return [...listReportedLibraries(), ...ofThisThread()] // /proc is not mounted, or `--permission` hides it
  }
}

function listReportedLibraries(): string[] {
  // Deno's report lists no libraries, and would ask the user for further permissions.
  if (process.versions.deno !== undefined) return []

  // Unless the network is excluded, the report looks up the name of each open socket's address in DNS.
  const report = process.report as NodeJS.ProcessReport & { excludeNetwork: boolean }
  const { excludeNetwork } = report
  report.excludeNetwork = true
  try {
    return (report.getReport() as { sharedObjects?: string[] }).sharedObjects ?? []
  } finally {
    report.excludeNetwork = excludeNetwork
  }
}

// -- Errors

function loadError(message: string, options?: ErrorOptions): Error {
  return Object.assign(new Error(message, options), { code: 'ERR_QUORLOCK_NATIVE_LOAD' })
}

function explainUnsupported(platform: string): string {
  const supported = 'Binaries exist for Linux and macOS on x64 and arm64, and for Windows on x64.'
  return `quorlock has no prebuilt binary for ${platform}. ${supported}\n${getPlatformHint(platform)}`
}

function getPlatformHint(platform: string): string {
  const buildHint =
    'To build from source, clone the repository, run "npm pack /path/to/clone" and install the resulting tarball.'

  switch (platform.split('-')[0]) {
    case 'linux':
      return `Use an x64 or arm64 system or image. Docker can emulate one with "--platform linux/amd64". ${buildHint}`
    case 'win32':
      return 'Use the x64 version of Node.js, which also runs on Windows on ARM.'
    default:
      return buildHint
  }
}

function explainMissing(platform: string): string {
  const problem = `quorlock's binary for ${platform} is missing: native/quorlock.${platform}.node.`

  const isClone = existsSync(path.join(PACKAGE_ROOT, 'Cargo.toml'))
  if (isClone) return `${problem}\nRun "npm run build" in the clone.`

  return [
    problem,
    'If you bundle or copy your application, include the .node file, or mark quorlock as external.',
    'If you installed quorlock from git, reinstall it without "--ignore-scripts".',
    'Otherwise, delete node_modules/quorlock and reinstall it.',
  ].join('\n')
}

/** Advice for the errors of the system's loader that we recognize. */
const LOADER_HINTS: readonly { pattern: RegExp; hint: string }[] = [
  {
    pattern: /addons is disabled/,
    hint: 'Start Node.js without --no-addons. If you use --permission, add --allow-addons.',
  },
  {
    pattern: /failed to map segment/,
    hint: 'Check that its file system is not mounted with noexec, and that the process has not run out of memory.',
  },
  {
    pattern: /ELF|too short|GLIBC|No such file|mach-o|architecture|Win32/,
    hint: 'Reinstall quorlock on the system that runs your application.',
  },
]

function explainUnloadable(platform: string, { message }: Error): string {
  const problem = `quorlock's binary for ${platform} cannot be loaded: ${message}`
  const hint = LOADER_HINTS.find(({ pattern }) => pattern.test(message))?.hint
  return hint === undefined ? problem : `${problem}\n${hint}`
}
