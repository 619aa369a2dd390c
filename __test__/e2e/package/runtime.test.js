'use strict'

// The installed package at run time: in Node, Bun and Deno, in bundles, from the Dockerfile, and without its native file.

const assert = require('node:assert/strict')
const { execSync, spawnSync } = require('node:child_process')
const fs = require('node:fs')
const { createRequire } = require('node:module')
const path = require('node:path')
const { promisify } = require('node:util')
const { before, describe, test } = require('node:test')
const { install, installed, node, pack, root, temporaryFolder } = require('./packed')
const { getLeftoverKeys } = require('../../helpers/quorlock')
const { PATIENT } = require('../../helpers/timeouts')
const { usePostgres } = require('../../integration/fallback/postgres')
const { linkAll, projectOf } = require('../../nestjs/consumer')
const { RedisServer } = require('../../../testbed/redis-server')

const tools = path.join(root, 'testbed/packages/tools')
const requireTool = createRequire(path.join(tools, 'package.json'))

const lockOnce = `
  const redlock = new Redlock({ nodes: 'memory' })
  redlock.withLock('key', 1000, (lock) => lock.isHeld).then((isHeld) => {
    console.log(isHeld)
    return redlock.close()
  })
`
const applications = {
  'app.cjs': `const { Redlock } = require('quorlock')\n${lockOnce}`,
  'app.mjs': `import { Redlock } from 'quorlock'\n${lockOnce}`,
}

let folder

before(() => {
  folder = installed()
  for (const [name, text] of Object.entries(applications)) write(name, text)
})

function write(name, text) {
  fs.writeFileSync(path.join(folder, name), text)
}

describe('the installed package in Node.js', () => {
  for (const name of Object.keys(applications)) {
    test(`the installed package acquires a lock in Node.js from ${name}`, () =>
      assert.equal(node(folder, name), 'true'))
  }

  test('require and import give the same exports for each entry point', () => {
    write(
      'both.mjs',
      `import { createRequire } from 'node:module'
       const require = createRequire(import.meta.url)
       const differing = []
       for (const entry of ['quorlock', 'quorlock/metrics', 'quorlock/postgres', 'quorlock/testing']) {
         const [one, other] = [require(entry), await import(entry)]
         const names = new Set([...Object.keys(one), ...Object.keys(other)])
         for (const name of names) {
           if (name !== 'default' && name !== 'module.exports' && one[name] !== other[name]) differing.push(name)
         }
       }
       console.log(JSON.stringify(differing))`,
    )
    assert.equal(node(folder, 'both.mjs'), '[]')
  })

  test("the package's internal files cannot be required, but its package.json can", () => {
    write(
      'deep.cjs',
      `for (const name of ['index.js', 'dist/redlock.js', 'dist/metrics/prom.js', 'dist/nestjs/redlock.module.js']) {
         try { require('quorlock/' + name); console.log(name) } catch (error) { console.log(error.code) }
       }
       console.log(require('quorlock/package.json').version)`,
    )
    const refused = 'ERR_PACKAGE_PATH_NOT_EXPORTED\n'
    assert.equal(node(folder, 'deep.cjs'), refused.repeat(4) + require('../../../package.json').version)
  })
})

describe('the installed package without its native addon', () => {
  const report = 'console.log(JSON.stringify({ code: error.code, message: error.message }))'
  const programs = {
    require: `try { require('quorlock') } catch (error) { ${report} }`,
    import: `import('quorlock').catch((error) => { ${report} })`,
  }

  test('loading the package without its native addon throws a catchable error that names the platform', () => {
    const broken = installed()
    fs.rmSync(path.join(broken, 'node_modules/quorlock/native'), { recursive: true })
    for (const program of Object.values(programs)) {
      const error = JSON.parse(node(broken, '-e', program))
      assert.equal(error.code, 'ERR_QUORLOCK_NATIVE_LOAD')
      assert.match(error.message, new RegExp(`binary for ${process.platform}-${process.arch}.* is missing`))
    }
  })
})

describe('the package that the Dockerfile builds', () => {
  /** The files of this clone that Docker copies. */
  function copyContext() {
    const patterns = fs.readFileSync(path.join(root, 'scripts/Dockerfile.dockerignore'), 'utf8').trim().split('\n')
    const ignored = patterns.map((pattern) => {
      const text = pattern.replaceAll('.', '\\.').replace('**/', '(.+/)?').replace('*', '[^/]*')
      return new RegExp(`^${text}$`)
    })
    const clone = temporaryFolder('clone')
    const filter = (file) => !ignored.some((one) => one.test(path.relative(root, file).replaceAll(path.sep, '/')))
    fs.cpSync(root, clone, { recursive: true, filter })
    return clone
  }

  test("the Dockerfile's packing step produces a complete, working package that includes the addons of other platforms", async (t) => {
    const { addonPath, isAddonFresh } = require('../../../scripts/support/addon.mjs')
    if (!isAddonFresh()) return t.skip('there is no optimised addon that is newer than its sources')
    const clone = copyContext()
    const dockerfile = fs.readFileSync(path.join(root, 'scripts/Dockerfile'), 'utf8')
    const [, ...commands] = dockerfile.match(/^RUN (.+) && (.+) && (.+)$/m)
    // The first two take minutes, and have run in this clone. They leave a new addon.
    assert.deepEqual(commands.splice(0, 2), ['npm ci --ignore-scripts', 'npm run build'])
    const addon = path.join(clone, path.relative(root, addonPath()))
    fs.utimesSync(addon, new Date(), new Date())
    const other = 'native/quorlock.other.node'
    fs.writeFileSync(path.join(clone, other), '')
    execSync(commands[0], { cwd: clone, stdio: 'pipe' })

    const [tarball, ...others] = fs.readdirSync(clone).filter((name) => name.endsWith('.tgz'))
    assert.deepEqual(others, [])
    const project = install(path.join(clone, tarball))
    const inside = path.join(project, 'node_modules/quorlock')
    const files = [...pack().files.map((file) => file.path), other]
    assert.deepEqual(
      files.filter((file) => !fs.existsSync(path.join(inside, file))),
      [],
    )
    fs.writeFileSync(path.join(project, 'app.cjs'), applications['app.cjs'])
    assert.equal(node(project, 'app.cjs'), 'true')
  })
})

describe('the package in a minified application bundle', () => {
  /** Each writes the bundle into the folder, and gives the name of the file. */
  const bundlers = {
    esbuild: (entry, target) => esbuild('as CommonJS', entry, path.join(target, 'bundle.js')),

    'esbuild as an ES module': (entry, target) => esbuild('as an ES module', entry, path.join(target, 'bundle.mjs')),

    async webpack(entry, target) {
      const stats = await promisify(requireTool('webpack'))({
        entry,
        output: { path: target, filename: 'bundle.js' },
        target: 'node',
        mode: 'production',
        module: { rules: [{ test: /\.node$/, loader: requireTool.resolve('node-loader') }] },
      })
      assert.deepEqual(stats.toJson({ errors: true }).errors, [])
      return 'bundle.js'
    },
  }

  /** Runs the command of the page, with these files. */
  function esbuild(purpose, entry, outfile, flags = '--minify') {
    const page = fs.readFileSync(path.join(root, 'docs/start/installation.md'), 'utf8').replaceAll('\\\n', '')
    const [, options] = page.match(new RegExp(`# ${purpose}.*\nnpx esbuild \\S+ (.*)`))
    const program = requireTool.resolve('esbuild/bin/esbuild')
    const command = `"${program}" "${entry}" ${options.replace(/--outfile=\S+/, `--outfile="${outfile}"`)}`
    execSync(`${command} ${flags}`, { cwd: folder, stdio: 'pipe' })
    return path.basename(outfile)
  }

  /** Bundles a file of the project, and resolves with what the bundle prints. */
  async function runBundled(t, bundle, name) {
    // Outside the project, where the bundle finds no node_modules.
    const target = fs.mkdtempSync(`${folder}-bundle-`)
    t.after(() => fs.rmSync(target, { recursive: true, force: true }))
    return node(target, await bundle(path.join(folder, name), target))
  }

  test("esbuild's banner does not clash with an application that imports createRequire, as NestJS 12 does", async (t) => {
    write(
      'nest.mjs',
      `import { createRequire } from 'node:module'\ncreateRequire(import.meta.url)\n${applications['app.mjs']}`,
    )
    const bundle = (entry, target) => esbuild('as an ES module', entry, path.join(target, 'bundle.mjs'), '')
    assert.equal(await runBundled(t, bundle, 'nest.mjs'), 'true')
  })

  const printNames = `
    const { inspect } = require('node:util')
    const quorlock = require('quorlock')
    const unbundled = process.getBuiltinModule('node:module').createRequire(process.argv[1])(UNBUNDLED)
    const firstWord = (value) => inspect(value).split(/[ :]/)[0]

    async function main() {
      const redlock = new quorlock.Redlock({ nodes: 'memory' })
      const lock = await redlock.acquire('key', 60_000)
      const error = await redlock.acquire('key', 60_000, { wait: 0 }).catch((error) => error)
      const classes = Object.keys(quorlock).filter((name) => /^[A-Z].*Error$/.test(name))
      console.log(JSON.stringify({
        isLockError: [quorlock.isLockError(error), unbundled.isLockError(error)],
        printed: [firstWord(lock), firstWord(error)],
        renamed: classes.filter((name) => new quorlock[name]('').name !== name),
        recognized: classes.filter((name) => error instanceof unbundled[name]).sort(),
      }))
      await redlock.close({ timeout: 0 })
    }
    main()
  `

  for (const [bundler, bundle] of Object.entries(bundlers)) {
    for (const name of Object.keys(applications)) {
      test(`${name} acquires a lock after it is bundled and minified with ${bundler}`, async (t) => {
        assert.equal(await runBundled(t, bundle, name), 'true')
      })
    }

    test(`lock and error classes keep their names and work with instanceof across copies of quorlock after minifying with ${bundler}`, async (t) => {
      const unbundled = JSON.stringify(path.join(folder, 'node_modules/quorlock'))
      fs.writeFileSync(path.join(folder, 'names.cjs'), printNames.replace('UNBUNDLED', unbundled))
      assert.deepEqual(JSON.parse(await runBundled(t, bundle, 'names.cjs')), {
        isLockError: [true, true],
        printed: ['Lock', 'LockContendedError'],
        renamed: [],
        recognized: ['LockContendedError', 'LockError'],
      })
    })
  }
})

test("Vite's development server still serves a page's dependencies when the page imports quorlock", async (t) => {
  const { createServer } = await import(requireTool.resolve('vite'))
  const root = fs.mkdtempSync(`${folder}-page-`)
  fs.cpSync(path.join(folder, 'node_modules'), path.join(root, 'node_modules'), { recursive: true })
  fs.mkdirSync(path.join(root, 'node_modules', 'other'))
  fs.writeFileSync(path.join(root, 'node_modules', 'other', 'index.js'), 'exports.other = 1')
  fs.writeFileSync(path.join(root, 'page.js'), "import 'quorlock'\nimport { other } from 'other'\nconsole.log(other)")
  const server = await createServer({ root, optimizeDeps: { entries: 'page.js' }, logLevel: 'silent' })
  t.after(async () => {
    await server.close()
    fs.rmSync(root, { recursive: true, force: true })
  })
  await server.listen()
  const get = (name) => fetch(new URL(name, server.resolvedUrls.local[0]))
  const packages = (await (await get('page.js')).text()).match(/[^"']+\/deps\/[^"']+/g)
  const answers = await Promise.all(packages.map(get))
  assert.deepEqual(
    answers.map(({ status }) => status),
    [200, 200],
    packages.join(),
  )
})

describe('the installed package in Bun and Deno', () => {
  const CALLS = 20
  const pg = usePostgres()

  // When the process ends, one lock is still held, and the release of another has not been sent yet.
  const script = `
    import { Redlock } from 'quorlock'
    const options = { nodes: process.argv[2], ...${JSON.stringify(PATIENT)}, wait: 60_000 }
    const redlock = new Redlock(options)
    let inside = 0
    let most = 0
    const callback = async () => {
      most = Math.max(most, ++inside)
      await new Promise((resolve) => setTimeout(resolve, 1))
      inside -= 1
    }
    const calls = Array.from({ length: ${CALLS} }, () => redlock.withLock('key', 10_000, callback))
    await Promise.all(calls)
    await redlock.close()
    const last = new Redlock(options)
    globalThis.held = await last.acquire('held', 60_000)
    const finished = await last.acquire('finished', 60_000)
    process.prependListener('exit', () => finished.release())
    console.log(calls.length, most)
  `
  const platform = `${process.platform}-${process.arch}`
  const skip = platform === 'linux-x64' ? false : 'Bun and Deno are installed for tests on Linux x64 only'

  for (const [name, program, ...args] of [
    ['Bun', '@oven/bun-linux-x64/bin/bun'],
    ['Deno', '@deno/linux-x64-glibc/deno', 'run', '--allow-ffi', '--allow-read', '--allow-env'],
  ]) {
    const assertPrints = (stdout, cwd, ...more) => {
      const file = path.join(tools, 'node_modules', program)
      const ended = spawnSync(file, [...args, ...more], { cwd, encoding: 'utf8', timeout: 60_000 })
      if (ended.error) throw ended.error
      assert.deepEqual([ended.stderr, ended.stdout, ended.status], ['', stdout, 0])
    }

    test(`every entry point works in ${name}`, { skip }, () => {
      const project = projectOf(12)
      linkAll(path.join(tools, 'node_modules'), path.join(project, 'node_modules'), ['pg'])
      fs.copyFileSync(path.join(__dirname, 'entry-points.mjs'), path.join(project, 'entry-points.mjs'))

      const entries = Object.keys(require('../../../package.json').exports).filter((entry) => !entry.endsWith('.json'))
      const works = JSON.stringify(Object.fromEntries(entries.map((entry) => [entry, true])))
      // Deno asks for these on behalf of `pg`, which connects through a Unix socket here.
      const rights = name === 'Deno' ? ['--allow-net', '--allow-write'] : []
      assertPrints(`${works}\n`, project, ...rights, 'entry-points.mjs', pg.url)
    })

    test(`locking works in ${name}, in memory and on Redis, and an exit frees only the locks that were released`, {
      skip,
    }, async (t) => {
      const server = await RedisServer.start()
      t.after(() => server.stop())
      write('locks.mjs', script)
      for (const nodes of ['memory', server.url]) assertPrints(`${CALLS} 1\n`, folder, 'locks.mjs', nodes)
      assert.deepEqual(await getLeftoverKeys(server), ['held'])
    })
  }
})
