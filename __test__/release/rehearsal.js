'use strict'

// `npm run release:rehearse -- 0.2.0-rc.1` releases the last commit to a registry on loopback, and installs it from there
// as users would. It uses the scripts of the release workflow, but packs only this machine's addon, and no licence texts.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { test } = require('node:test')
const { runCommand } = require('../../scripts/support/command.mjs')
const { useCluster } = require('../../testbed/cluster')
const { checkQuickStart } = require('../e2e/docs/quick-start')
const { root, temporaryFolder } = require('../e2e/package/packed')
const { startRegistry } = require('./registry')

const TOOLS = ['verdaccio@6.10.4', '@nestjs/cli@12.1.0', 'pnpm@12.31.0', 'yarn@1.22.22']
const COMMAND_TIMEOUT_MS = 20 * 60_000

const [version] = process.argv.slice(2)
assert.ok(version, 'Name the version, as in: npm run release:rehearse -- 0.2.0-rc.1')

const cluster = useCluster(1)

test(`the release ${version}`, async (t) => {
  const tools = temporaryFolder('tools')
  const programs = path.join(tools, 'node_modules', '.bin')
  await runIn(tools)('npm', 'install', '--prefix', tools, '--no-audit', ...TOOLS)

  const upstream = await runIn(tools)('npm', 'config', 'get', 'registry')
  const registry = await startRegistry(t, path.join(programs, 'verdaccio'), upstream)
  const clone = await buildRelease()

  await t.test('both packages are published, and a second run skips them', async () => {
    const run = runIn(clone, registry.env)
    assert.equal(await run('npm', 'config', 'get', 'registry'), registry.url)

    const publish = () => run('scripts/release/publish.sh', version, '--registry', registry.url)
    await publish()
    assert.equal((await publish()).match(/is already published/g)?.length, 2)
    assert.equal(await run('npm', 'view', `quorlock@${version.includes('-') ? 'next' : 'latest'}`, 'version'), version)
  })

  const env = {
    ...registry.env,
    CI: '1',
    PATH: [programs, linkProgramsWithoutRust()].join(path.delimiter),
  }
  const guide = fs.readFileSync(path.join(clone, 'docs/reference/migration.md'), 'utf8')
  const [, alias] = guide.match(/^"redlock": "(npm:.+)"$/m)

  for (const manager of ['npm', 'pnpm', 'yarn']) {
    await t.test(`${manager} installs both without Rust, and the NestJS quick start works`, async (t) => {
      const folder = temporaryFolder(manager)
      await runIn(folder, env)('nest', 'new', 'shop', `--package-manager=${manager}`, '--skip-git', '--skip-install')

      const shop = path.join(folder, 'shop')
      const run = runIn(shop, env)
      await run(manager, 'add', 'quorlock', `redlock@${alias}`)

      assert.equal(await run('node_modules/.bin/quorlock', '--version'), version)
      assert.equal(await run('node', '--print', "typeof require('redlock').prototype.using"), 'function')
      await checkQuickStart(t, { shop, build: () => run(manager, 'run', 'build') }, cluster.urls[0])
    })
  }
})

/** Returns a scratch clone with the new version, which holds the two tarballs. */
async function buildRelease() {
  const clone = temporaryFolder('release')
  const run = runIn(clone, { CI: '1', GITHUB_REPOSITORY: 'rehearsal/quorlock' })

  await run('git', 'clone', root, '.')
  await run('npm', 'run', 'release:version', '--', version)
  await run('npm', 'ci', '--ignore-scripts')
  await run('npm', 'run', 'lint:js')
  await run('npm', 'run', 'build')
  await run('node', 'scripts/release/pack.mjs', 'native', '--rehearsal')
  await run('node', 'scripts/release/smoke.mjs', `quorlock-${version}.tgz`)
  return clone
}

/** Returns a folder that can replace the PATH. Rust may share its folder with Node.js, so each program gets a link. */
function linkProgramsWithoutRust() {
  const programs = new Map()
  for (const folder of process.env.PATH.split(path.delimiter).filter(fs.existsSync).reverse()) {
    for (const name of fs.readdirSync(folder)) programs.set(name, path.resolve(folder, name))
  }

  const links = temporaryFolder('path')
  for (const [name, file] of programs) {
    const link = path.join(links, name)
    // On macOS, two names that differ only in case are the same file.
    if (!/^(cargo|rust)/.test(name) && !fs.existsSync(link)) fs.symlinkSync(file, link)
  }
  return links
}

/** Returns a function that runs a command in `cwd`, and resolves with its output if it succeeds. */
function runIn(cwd, env = {}) {
  return async (program, ...args) => {
    console.log('$', program, ...args)

    const { code, output } = await runCommand(program, args, { cwd, env, errors: true, timeoutMs: COMMAND_TIMEOUT_MS })
    assert.equal(code, 0, output)
    return output.trim()
  }
}
