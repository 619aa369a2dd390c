'use strict'

// An entry point loads optional packages only if it needs them. The test project has prom-client and Nest 12,
// which consists of ES modules.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { before, describe, test } = require('node:test')
const { node, root } = require('./packed')
const { consumerOf, projectOf } = require('../../nestjs/consumer')
const { resolveTool } = require('../../../testbed/peers')

let folder

before(() => {
  folder = consumerOf(12)
})

/** Runs `text` as a module or a script in the project, and returns its output, parsed as JSON. */
function run(type, text) {
  const file = path.join(folder, `program.${type}`)
  fs.writeFileSync(file, text)
  return JSON.parse(node(folder, file))
}

/** The packages and the folders of quorlock that a process has loaded after this code. */
function loadedBy(code) {
  const files = run('cjs', `${code}; console.log(JSON.stringify(Object.keys(require.cache)))`)
  const inside = files
    .map((file) => file.split(`${path.sep}node_modules${path.sep}`))
    .filter(({ length }) => length > 1)
  const names = inside.map((parts) => parts.at(-1).split(path.sep))
  const ours = names.filter(([name]) => name === 'quorlock').map(([, ...file]) => path.posix.dirname(file.join('/')))
  const packages = names.filter(([name]) => name !== 'quorlock').map(([scope, name]) => `${scope}/${name}`)
  return { folders: [...new Set(ours)].sort(), packages: [...new Set(packages)] }
}

const inDist = (names) => names.split(' ').map((name) => `dist/${name}`)

for (const [entry, folders] of Object.entries({
  quorlock: [
    '.',
    'dist',
    ...inDist('admin calls engine-client errors events fallback lock options runtime storage'),
    'native',
  ],
  'quorlock/metrics': inDist('errors metrics runtime'),
  'quorlock/nestjs/metrics': inDist('errors metrics nestjs nestjs/metrics runtime'),
  'quorlock/postgres': inDist('calls engine-client errors events lock options postgres runtime storage'),
})) {
  test(`requiring ${entry} loads no other package, and only the parts of quorlock that it needs`, () => {
    assert.deepEqual(loadedBy(`require('${entry}')`), { folders, packages: [] })
  })
}

test('quorlock/nestjs loads Nest, but neither @nestjs/schedule nor @nestjs/terminus', () => {
  const { packages } = loadedBy("require('quorlock/nestjs')")
  assert.ok(packages.includes('@nestjs/common'), packages.join())
  assert.ok(!packages.includes('@nestjs/schedule') && !packages.includes('@nestjs/terminus'), packages.join())
})

for (const subpath of Object.keys(require('../../../package.json').exports).filter(
  (name) => name !== './package.json',
)) {
  const entry = path.posix.join('quorlock', subpath)

  test(`${entry} gives import and require the same named exports, and they are writable so that tests can mock them`, () => {
    const { imported, required, isEsModule, readOnly } = run(
      'cjs',
      `const required = require('${entry}')
      import('${entry}').then((imported) => console.log(JSON.stringify({
        imported: Object.keys(imported).sort(),
        required: Object.keys(required).sort(),
        isEsModule: required.__esModule,
        readOnly: Object.keys(required).filter((name) => !Object.getOwnPropertyDescriptor(required, name).writable),
      })))`,
    )

    assert.deepEqual(imported, required)
    assert.ok(!imported.includes('default'))
    // Without this marker, compilers turn `import * as` into a read-only copy, and a default import into the module.
    assert.equal(isEsModule, true)
    assert.deepEqual(readOnly, [])
  })
}

for (const [name, alias, code, message] of [
  ['@nestjs/common', 'nest-common-9', "require('quorlock/nestjs')", /needs NestJS 10 or later/],
  ['@nestjs/terminus', 'terminus-10', "require('quorlock/nestjs/terminus')", /needs @nestjs\/terminus 11 or later/],
  [
    'prom-client',
    'prom-client-13',
    "require('quorlock/metrics').observeWithProm({ redlock })",
    /needs prom-client 13\.2 or later/,
  ],
]) {
  test(`beside a version of ${name} that is too old, only the entry that needs it fails, and names the version`, () => {
    const project = projectOf(10)
    const link = path.join(project, 'node_modules', name)
    fs.unlinkSync(link)
    fs.symlinkSync(path.join(root, 'testbed/packages/nest-10/node_modules', alias), link, 'junction')

    const start = "const redlock = new (require('quorlock').Redlock)({ nodes: 'memory' })"
    node(project, '-e', start)
    assert.throws(() => node(project, '-e', `${start}; ${code}`), message)
  })
}

describe('the package in a browser build', () => {
  const browser = '--conditions=browser'
  const imported = (code) => node(folder, browser, '--input-type=module', '-e', code)

  test('every entry point can be imported in a browser build, with the same exports as on a server', () => {
    const text = `
      import fs from 'node:fs'
      const { exports } = JSON.parse(fs.readFileSync('node_modules/quorlock/package.json'))
      const entries = Object.keys(exports).filter((name) => name !== './package.json')
      const names = await Promise.all(entries.map(async (name) => Object.keys(await import('quorlock' + name.slice(1)))))
      console.log([...new Set(names.flat())].sort().join())`
    const onServers = node(folder, '--input-type=module', '-e', text)
    assert.match(onServers, /Redlock,.*RedlockModule,/)
    assert.equal(imported(text), onServers)
  })

  for (const use of ['Redlock()', 'new Redlock()', 'Redlock.fromEnv()']) {
    test(`${use} throws in a browser build, saying that quorlock works on servers only`, () => {
      const code = `import { Redlock } from 'quorlock'; ${use}`
      assert.throws(() => imported(code), /Redlock of quorlock works on servers only/)
    })
  }

  test('require() loads the real package under the browser condition, as tests with jsdom need', () => {
    assert.equal(node(folder, browser, '-p', "require('quorlock').isLockError(null)"), 'false')
  })
})

test("observeWithProm() uses the project's own prom-client if none is passed", () => {
  const text = `
    import client from 'prom-client'
    import { Redlock } from 'quorlock'
    import { observeWithProm } from 'quorlock/metrics'
    const redlock = new Redlock({ nodes: 'memory' })
    const observation = observeWithProm({ redlock })
    await redlock.withLock('a', 1000, () => {})
    const text = await client.register.metrics()
    observation.stop()
    console.log(JSON.stringify(text.match(/acquire_seconds_count.*acquired.*/)[0]))`
  assert.equal(run('mjs', text), 'acquire_seconds_count{redlock="default",outcome="acquired"} 1')
})

const names = [
  'RedlockModule',
  'RedlockService',
  'InjectRedlock',
  'getRedlockToken',
  'WithLock',
  'TryWithLock',
  'currentLock',
  'LeaderElection',
  'RequestSignal',
  'RedlockExceptionFilter',
]
for (const [how, imports] of Object.entries({
  after: "import * as common from '@nestjs/common'\nimport * as ours from 'quorlock/nestjs'",
  before: "import * as ours from 'quorlock/nestjs'\nimport * as common from '@nestjs/common'",
})) {
  test(`quorlock/nestjs exports the same classes through import and require when it is imported ${how} Nest`, () => {
    const text = `
      ${imports}
      import { Redlock } from 'quorlock'
      import { createRequire } from 'node:module'
      import { NestFactory } from '@nestjs/core'
      const require = createRequire(import.meta.url)
      const required = require('quorlock/nestjs')
      class App {}
      common.Module({ imports: [ours.RedlockModule.forRoot({ nodes: 'memory' })] })(App)
      const app = await NestFactory.createApplicationContext(App, { logger: false })
      const redlock = app.get(required.RedlockService)
      await app.close()
      console.log(JSON.stringify({
        names: Object.keys(required),
        same: ${JSON.stringify(names)}.filter((name) => required[name] === ours[name]),
        instances: [redlock instanceof ours.RedlockService, redlock instanceof Redlock],
        nest: require('@nestjs/common').Module === common.Module,
      }))`
    assert.deepEqual(run('mjs', text), { names, same: names, instances: [true, true], nest: true })
  })
}

describe('the two names of the Prometheus client', () => {
  const [OLD, NEW] = ['prom-client', '@prometheus-io/client']

  /** Counts our series in the registry of `served`, in a project that has these packages. */
  function countSeries(packages, served, options = '{}') {
    const project = projectOf(12)
    const modules = path.join(project, 'node_modules')
    if (!packages.includes(OLD)) fs.unlinkSync(path.join(modules, OLD))
    fs.mkdirSync(path.join(modules, '@prometheus-io'))
    fs.symlinkSync(path.dirname(resolveTool(NEW)), path.join(modules, NEW), 'junction')

    const text = `
      const client = require('${served}')
      const redlock = new (require('quorlock').Redlock)({ nodes: 'memory' })
      require('quorlock/metrics').observeWithProm({ redlock, ...${options} })
      redlock
        .withLock('a', 1000, () => {})
        .then(() => client.register.metrics())
        .then((text) => console.log(text.match(/^quorlock_/gm)?.length ?? 0))`
    return Number(node(project, '-e', text))
  }

  test('the new package gets the same series as the old one, by default or by either option', () => {
    const count = countSeries([OLD, NEW], OLD, '{ register: client.register }')
    assert.ok(count > 100)

    assert.equal(countSeries([NEW], NEW), count)
    assert.equal(countSeries([OLD, NEW], NEW, '{ register: client.register }'), count)
    assert.equal(countSeries([OLD, NEW], NEW, '{ client }'), count)
  })

  test('with both packages and no option, the error says how to choose', () => {
    assert.throws(() => countSeries([OLD, NEW], NEW), /register must be the registry that you serve, because both/)
  })
})
