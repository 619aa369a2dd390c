'use strict'

// The package must contain everything that users need and nothing else, and must pass publint and attw.
// Cases from other projects: visgl/react-map-gl#2486

const assert = require('node:assert/strict')
const { execFileSync } = require('node:child_process')
const fs = require('node:fs')
const path = require('node:path')
const { before, describe, test } = require('node:test')
const { loadNative } = require('../../../dist/runtime/load-native')
const { sizeLimitBytes } = require('../../../scripts/support/addon.mjs')
const { installed, linksIn, pack, root } = require('./packed')

describe('the packed package', () => {
  let files
  let tarball
  let folder

  before(() => {
    ;({ files, tarball } = pack())
    folder = installed()
  })

  test('the npm package contains the licence, the README, the changelog and the security policy', () => {
    const paths = files.map((file) => file.path)
    for (const wanted of ['README.md', 'CHANGELOG.md', 'SECURITY.md', 'LICENSE']) {
      assert.ok(paths.includes(wanted), `${wanted} is missing`)
    }
  })

  test('the npm package contains no unexpected files', () => {
    const belongs =
      /^(index\.(js|d\.ts)|dist\/[\w/.-]+\.(m?js(\.map)?|d\.m?ts)|lib\/[\w/.-]+\.m?ts|lib\/metrics\/(grafana\.json|alerts\.yml)|native\/quorlock\.[\w-]+\.node|docs\/(start|guide|nestjs|recipes|operations|explanation|reference)\/[a-z-]+\.md|docs\/[A-Z]+\.md|examples\/(recipes|three-redis)\/.+|[A-Z_]+(\.md)?|package\.json)$/
    assert.deepEqual(
      files.map((file) => file.path).filter((name) => !belongs.test(name)),
      [],
    )
  })

  test('the npm package contains the example code that its documentation links to, and no tests', () => {
    const paths = files.map((file) => file.path)
    const linked = linksIn(path.join(folder, 'node_modules/quorlock'))
    const code = linked.filter(({ file }) => /^(?!crates\/).*\.(ts|mjs|lua|example)$/.test(file))
    assert.ok(code.length > 5)
    for (const { page, file } of code) assert.ok(paths.includes(file), `${page}: ${file}`)
    assert.deepEqual(
      paths.filter((name) => name.startsWith('__test__')),
      [],
    )
  })

  test('the native addon in the npm package is below its size limit', () => {
    for (const { path: name, size } of files.filter((file) => file.path.endsWith('.node'))) {
      assert.ok(size < sizeLimitBytes, `${name} has ${size} bytes`)
    }
  })

  test('the packaged addon does not export panicIn(), which only tests need', () => {
    assert.equal(loadNative().panicIn, undefined)
  })

  test('the packaged addon exports exactly what src/binding/binding.d.ts declares', () => {
    const types = fs.readFileSync(path.join(root, 'src/binding/binding.d.ts'), 'utf8')
    const names = [...types.matchAll(/^export declare (?:class|function|const enum|const) (\w+)/gm)].map(
      ([, name]) => name,
    )
    assert.deepEqual(Object.keys(loadNative()).sort(), names.sort())
  })

  test('publint reports nothing about the npm package, not even suggestions', async () => {
    const { publint } = await import('publint')
    const pkgDir = path.join(folder, 'node_modules/quorlock')
    const { messages } = await publint({ pkgDir, pack: false, strict: true })
    assert.deepEqual(messages, [])
  })

  test('"Are the types wrong?" reports no problem with the npm package in any resolution mode', () => {
    const cli = path.join(root, 'node_modules/@arethetypeswrong/cli/dist/index.js')
    const args = [cli, '--format', 'json', '--profile', 'strict', tarball]
    const { analysis, problems } = JSON.parse(execFileSync(process.execPath, args, { encoding: 'utf8', stdio: 'pipe' }))
    assert.equal(analysis.types.kind, 'included')
    assert.deepEqual(problems ?? {}, {})
  })

  test('the npm package installs without dependencies or install scripts', () => {
    assert.deepEqual(
      fs.readdirSync(path.join(folder, 'node_modules')).filter((name) => !name.startsWith('.')),
      ['quorlock'],
    )
    const manifest = JSON.parse(fs.readFileSync(path.join(folder, 'node_modules/quorlock/package.json'), 'utf8'))
    assert.equal(manifest.dependencies, undefined)
    assert.equal(manifest.peerDependencies, undefined, 'npm fetches even optional peers, and enforces their ranges')
    assert.equal(manifest.os ?? manifest.cpu ?? manifest.libc, undefined)
    const lock = JSON.parse(fs.readFileSync(path.join(folder, 'package-lock.json'), 'utf8'))
    assert.equal(lock.packages['node_modules/quorlock'].hasInstallScript, undefined)
  })
})
