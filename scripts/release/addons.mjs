// Lists the addons of a release, one for each platform, and validates that each file was built for its platform.

import { readFileSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { isDebugBuild, sizeLimitBytes } from '../support/addon.mjs'

const platforms = {
  'darwin-arm64': isMachO(0x0100000c),
  'darwin-x64': isMachO(0x01000007),
  'linux-arm64-gnu': (file) => isElf(183)(file) && linksGlibc(file),
  'linux-arm64-musl': (file) => isElf(183)(file) && !linksGlibc(file),
  'linux-x64-gnu': (file) => isElf(62)(file) && linksGlibc(file),
  'linux-x64-musl': (file) => isElf(62)(file) && !linksGlibc(file),
  'win32-x64-msvc': isWindows,
}

/** Every Linux that runs Node.js 26 has at least glibc 2.17. */
const newestGlibc = 17

export const addonNames = Object.keys(platforms).map((platform) => `quorlock.${platform}.node`)

/** Validates the addons in `folder`, and returns a message for each problem. */
export function validateAddons(folder) {
  return Object.entries(platforms).flatMap(([platform, matchesPlatform]) => {
    const name = `quorlock.${platform}.node`
    const path = join(folder, name)
    const { size } = statSync(path, { throwIfNoEntry: false }) ?? {}
    if (size === undefined) return [`${name} is missing.`]
    if (size >= sizeLimitBytes)
      return [`${name} has ${size} bytes, the limit is ${sizeLimitBytes}: is it a debug build?`]
    const file = readFileSync(path)
    if (!matchesPlatform(file)) return [`${name} is no library for ${platform}.`]
    if (isDebugBuild(file)) return [`${name} is a debug build.`]
    return validateLinking(name, file.toString('latin1'))
  })
}

function validateLinking(name, text) {
  const glibc = Math.max(0, ...Array.from(text.matchAll(/GLIBC_2\.(\d+)/g), ([, minor]) => Number(minor)))
  if (glibc > newestGlibc) {
    return [
      `${name} needs glibc 2.${glibc}: build it with --cross-compile, for the target *-linux-gnu.2.${newestGlibc}.`,
    ]
  }
  if (/VCRUNTIME\d+\.dll/i.test(text)) {
    return [`${name} needs a C runtime that Windows may lack: build it with RUSTFLAGS="-C target-feature=+crt-static".`]
  }
  return []
}

function isElf(machine) {
  return (file) => file.length > 64 && file.readUInt32BE(0) === 0x7f454c46 && file.readUInt16LE(18) === machine
}

function linksGlibc(file) {
  return file.includes('libc.so.6')
}

function isMachO(processor) {
  return (file) => file.length > 64 && file.readUInt32LE(0) === 0xfeedfacf && file.readUInt32LE(4) === processor
}

function isWindows(file) {
  if (file.length < 64 || file.toString('latin1', 0, 2) !== 'MZ') return false
  const header = file.readUInt32LE(0x3c)
  return file.toString('latin1', header, header + 4) === 'PE\0\0' && file.readUInt16LE(header + 4) === 0x8664
}
