'use strict'

// scripts/release/pack.mjs, with stand-ins for the seven addons: files with the right headers.

const assert = require('node:assert/strict')
const { execFileSync, spawnSync } = require('node:child_process')
const fs = require('node:fs')
const path = require('node:path')
const { before, beforeEach, describe, test } = require('node:test')
const { validateAddons } = require('../../../scripts/release/addons.mjs')
const { linksIn, root, temporaryFolder } = require('./packed')

const elf = (machine, text) => header('\x7fELF', (file) => file.writeUInt16LE(machine, 18), text)
const machO = (processor) => header('\xcf\xfa\xed\xfe', (file) => file.writeUInt32LE(processor, 4))
const windows = (text) =>
  header(
    'MZ',
    (file) => {
      file.writeUInt32LE(64, 0x3c)
      file.write('PE\0\0', 64)
      file.writeUInt16LE(0x8664, 68)
    },
    text,
  )

const addons = {
  'darwin-arm64': machO(0x0100000c),
  'darwin-x64': machO(0x01000007),
  'linux-arm64-gnu': elf(183, 'libc.so.6 GLIBC_2.17'),
  'linux-arm64-musl': elf(183, 'libc.so'),
  'linux-x64-gnu': elf(62, 'libc.so.6 GLIBC_2.17'),
  'linux-x64-musl': elf(62, 'libc.so'),
  'win32-x64-msvc': windows(),
}

function header(magic, fill, text = '') {
  const file = Buffer.alloc(256)
  file.write(magic, 'latin1')
  fill(file)
  file.write(text, 128)
  return file
}

test("a tarball from `npm pack` in a clone has no install scripts, and the clone's package.json stays unchanged", () => {
  const [clone, project] = [temporaryFolder('clone'), temporaryFolder('project')]
  const sources = ['index.js', 'lib', 'packages', 'scripts', 'testbed/programs.mjs', 'src', 'crates']
  for (const name of ['package.json', 'Cargo.toml', 'Cargo.lock', ...sources])
    fs.cpSync(path.join(root, name), path.join(clone, name), { recursive: true })
  fs.cpSync(path.join(root, 'dist'), path.join(clone, 'dist'), { recursive: true }) // last, so that it is up to date
  const { addonPath } = require(path.join(clone, 'scripts/support/addon.mjs'))
  fs.mkdirSync(path.join(clone, 'native'))
  fs.writeFileSync(addonPath(), addons['linux-x64-gnu']) // so there is nothing to compile
  const npm = (...words) => execFileSync('npm', words, { cwd: project, encoding: 'utf8', stdio: 'pipe' })
  npm('pack', clone)
  fs.writeFileSync(path.join(project, 'package.json'), '{ "name": "consumer", "version": "1.0.0" }')
  const [tarball] = fs.readdirSync(project).filter((name) => name.endsWith('.tgz'))
  npm('install', '--offline', `./${tarball}`)
  const manifestIn = (folder) => fs.readFileSync(path.join(folder, 'package.json'), 'utf8')
  const { scripts } = JSON.parse(manifestIn(path.join(project, 'node_modules', 'quorlock')))
  for (const name of ['preinstall', 'install', 'postinstall', 'prepare']) assert.equal(scripts[name], undefined)
  assert.equal(manifestIn(clone), manifestIn(root), 'an installation from git still compiles')
})

describe('packing a release', () => {
  const licenceFiles = ['THIRD_PARTY_LICENSES', 'crates.cdx.json']
  let folder

  const write = (platform, content) => fs.writeFileSync(path.join(folder, `quorlock.${platform}.node`), content)
  const pack = (cwd, repository = 'someone/quorlock') => {
    const env = { ...process.env, GITHUB_REPOSITORY: repository }
    return spawnSync(process.execPath, [path.join(root, 'scripts/release/pack.mjs'), folder], {
      cwd,
      env,
      encoding: 'utf8',
    })
  }

  let released

  /** A folder with the tarballs, which are packed once. */
  function release() {
    if (released) return released
    const elsewhere = temporaryFolder('release')
    const { status, stderr } = pack(elsewhere)
    assert.equal(status, 0, stderr)
    released = elsewhere
    return released
  }

  before(() => {
    folder = temporaryFolder('addons')
  })

  beforeEach(() => {
    for (const [platform, content] of Object.entries(addons)) write(platform, content)
    for (const name of licenceFiles) fs.writeFileSync(path.join(folder, name), name)
  })

  test('the release script refuses to pack the addons without the licences of their crates', () => {
    fs.rmSync(path.join(folder, 'THIRD_PARTY_LICENSES'))
    const { status, stderr } = pack(temporaryFolder('release'))
    assert.deepEqual([status, stderr], [1, 'THIRD_PARTY_LICENSES is missing: run licences.sh.\n'])
  })

  test('the release script packs one tarball with the addons of all supported platforms', () => {
    const elsewhere = release()
    const [tarball, redlock] = fs.readdirSync(elsewhere).sort()
    assert.match(redlock, /^quorlock-redlock-/)
    const files = execFileSync('tar', ['-tzf', tarball], { cwd: elsewhere, encoding: 'utf8' }).split('\n')
    const loader = fs.readFileSync(path.join(root, 'lib/runtime/load-native.ts'), 'utf8')
    const loaded = Array.from(
      loader.matchAll(/require\('\.\.\/\.\.\/(native\/.+)'\)/g),
      ([, name]) => `package/${name}`,
    )
    assert.equal(loaded.length, 7)
    assert.deepEqual(files.filter((name) => name.endsWith('.node')).sort(), loaded.sort())
    const manifest = execFileSync('tar', ['-xzOf', tarball, 'package/package.json'], {
      cwd: elsewhere,
      encoding: 'utf8',
    })
    assert.equal(JSON.parse(manifest).scripts, undefined)
    assert.equal(JSON.parse(manifest).repository.url, 'git+https://github.com/someone/quorlock.git')
    for (const name of ['README.md', 'LICENSE', 'index.js', ...licenceFiles])
      assert.ok(files.includes(`package/${name}`))
  })

  test('the tarball of quorlock-redlock has its compiled entry and declarations, but no sources or scripts', () => {
    const cwd = release()
    const tarball = fs.readdirSync(cwd).find((name) => name.startsWith('quorlock-redlock-'))
    const tar = (...args) => execFileSync('tar', args, { cwd, encoding: 'utf8' })
    const files = tar('-tzf', tarball).split('\n')
    const { main, types, scripts } = JSON.parse(tar('-xzOf', tarball, 'package/package.json'))

    for (const name of [main, types, 'LICENSE']) assert.ok(files.includes(path.posix.join('package', name)), name)
    assert.ok(!files.some((name) => name.startsWith('package/src/')))
    assert.equal(scripts, undefined)
  })

  test('every link in the release tarballs leads to a packed file or to a file in the repository', () => {
    const elsewhere = release()
    const repository = /^https:\/\/github\.com\/someone\/quorlock\/(?:blob|raw)\/v\d+\.\d+\.\d+(?:-[\w.]+)?\/(.+)/
    for (const tarball of fs.readdirSync(elsewhere)) {
      const folder = temporaryFolder('unpacked')
      execFileSync('tar', ['-xzf', path.join(elsewhere, tarball), '-C', folder, '--strip-components=1'])
      const links = linksIn(folder)
      assert.ok(links.some(({ file }) => repository.test(file)))
      for (const { page, file } of links) {
        const original = file.match(repository)?.[1]
        const isThere = original ? fs.existsSync(path.join(root, original)) : fs.existsSync(path.join(folder, file))
        assert.ok(isThere || (!original && /^\w+:/.test(file)), `${tarball}, ${page}: ${file}`)
      }
    }
  })

  test('the release script fails if the addon of one platform is missing', () => {
    fs.rmSync(path.join(folder, 'quorlock.darwin-x64.node'))
    const elsewhere = temporaryFolder('release')
    const { status, stderr } = pack(elsewhere)
    assert.equal(status, 1)
    assert.equal(stderr, 'quorlock.darwin-x64.node is missing.\n')
    assert.deepEqual(fs.readdirSync(elsewhere), [])
  })

  test("the release script fails without GITHUB_REPOSITORY, which the README's links need", () => {
    const elsewhere = temporaryFolder('release')
    const { status, stderr } = pack(elsewhere, '')
    assert.equal(status, 1)
    assert.match(stderr, /^Set GITHUB_REPOSITORY to owner\/name/)
    assert.deepEqual(fs.readdirSync(elsewhere), [])
  })

  for (const [what, platform, content, fault] of [
    ['for the wrong processor', 'linux-arm64-gnu', addons['linux-x64-gnu'], /is no library for linux-arm64-gnu/],
    ['for the wrong libc', 'linux-x64-musl', addons['linux-x64-gnu'], /is no library for linux-x64-musl/],
    ['for the wrong operating system', 'darwin-arm64', addons['win32-x64-msvc'], /is no library for darwin-arm64/],
    ['that is empty', 'win32-x64-msvc', '', /is no library for win32-x64-msvc/],
    ['that needs too new a glibc', 'linux-x64-gnu', elf(62, 'libc.so.6 GLIBC_2.4 GLIBC_2.34'), /needs glibc 2\.34/],
    ['that needs the C runtime of Windows', 'win32-x64-msvc', windows('VCRUNTIME140.dll'), /\+crt-static/],
    ['that is too large', 'linux-x64-gnu', Buffer.alloc(9_000_000), /has 9000000 bytes, the limit is/],
    ['that was built for debugging', 'win32-x64-msvc', windows('panicIn'), /is a debug build/],
  ]) {
    test(`the release script rejects an addon ${what}`, () => {
      assert.deepEqual(validateAddons(folder), [])
      write(platform, content)
      const problems = validateAddons(folder)
      assert.equal(problems.length, 1)
      assert.match(problems[0], fault)
    })
  }
})
