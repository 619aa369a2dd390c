'use strict'

// While the set-up installs a Debian package, a file of its own keeps the package's service from starting. The tests run a
// copy of the set-up, in which that file is in a temporary folder, and with an apt-get that waits until it is told to end.

const assert = require('node:assert/strict')
const { spawn, spawnSync } = require('node:child_process')
const { once } = require('node:events')
const fs = require('node:fs')
const path = require('node:path')
const { describe, test } = require('node:test')
const { root, temporaryFolder } = require('./packed')
const { waitFor } = require('../../../testbed/wait')

const APT_GET = `#!/bin/sh
[ "$1" = update ] || exit 0
./policy-rc.d
echo $? > verdict
while [ -e verdict ]; do /bin/sleep 0.02; done
`

function prepare(t) {
  const folder = temporaryFolder('set-up')
  const [policy, verdict] = ['policy-rc.d', 'verdict'].map((name) => path.join(folder, name))
  for (const name of ['scripts', 'package.json', 'testbed/programs.mjs']) {
    fs.cpSync(path.join(root, name), path.join(folder, name), { recursive: true })
  }

  const script = path.join(folder, 'scripts/support/install-prerequisites.mjs')
  const source = fs.readFileSync(script, 'utf8')
  const redirected = source.replace("'/usr/sbin/policy-rc.d'", JSON.stringify(policy))
  assert.notEqual(redirected, source)
  fs.writeFileSync(script, redirected.replace('process.getuid?.() === 0', 'true'))
  fs.writeFileSync(path.join(folder, 'apt-get'), APT_GET, { mode: 0o755 })

  const endInstallation = () => fs.rmSync(verdict, { force: true })
  t.after(endInstallation)

  function run(env) {
    const args = [path.join(folder, 'scripts/setup.mjs'), 'redis']
    const child = spawn(process.execPath, args, { env: { PATH: folder, ...env }, stdio: 'ignore' })
    return { child, closed: once(child, 'close') }
  }

  /** Resolves once apt-get is running, and has asked the policy. */
  async function beginInstallation() {
    const setUp = run()
    await waitFor(() => fs.statSync(verdict, { throwIfNoEntry: false })?.size > 0)
    return { ...setUp, verdict: Number(fs.readFileSync(verdict, 'utf8')) }
  }

  const runWithNothingToInstall = () => run({ QUORLOCK_TEST_REDIS_SERVER: 'valkey-server' }).closed
  return { policy, beginInstallation, endInstallation, runWithNothingToInstall }
}

describe('the policy for services', { skip: process.platform !== 'linux' && 'only Debian has one' }, () => {
  for (const signal of [undefined, 'SIGHUP', 'SIGINT', 'SIGTERM']) {
    test(`it stops the service during the installation, and is gone after ${signal ?? 'its end'}`, async (t) => {
      const { policy, beginInstallation, endInstallation, runWithNothingToInstall } = prepare(t)
      const { child, closed, verdict } = await beginInstallation()
      assert.equal(verdict, 101)

      await runWithNothingToInstall()
      assert.ok(fs.existsSync(policy), 'a second set-up has removed it')

      if (signal === undefined) endInstallation()
      else child.kill(signal)
      await closed
      assert.ok(!fs.existsSync(policy))
    })
  }

  test('if the set-up is killed, it stops no other service, and the next set-up removes it', async (t) => {
    const { policy, beginInstallation, runWithNothingToInstall } = prepare(t)
    const { child, closed } = await beginInstallation()
    child.kill('SIGKILL')
    await closed
    assert.equal(spawnSync(policy, ['nginx', 'start', '2']).status, 0)
    assert.equal(spawnSync(policy, ['nginx', '(start)', '2']).status, 101, 'a service that is disabled')

    await runWithNothingToInstall()
    assert.ok(!fs.existsSync(policy))
  })

  for (const when of ['before', 'during']) {
    test(`one that somebody else has written ${when} the installation stays`, async (t) => {
      const { policy, beginInstallation, endInstallation } = prepare(t)
      const theirs = '#!/bin/sh\nexit 101\n'
      const write = () => fs.writeFileSync(policy, theirs, { mode: 0o755 })

      if (when === 'before') write()
      const { closed } = await beginInstallation()
      if (when === 'during') write()
      endInstallation()
      await closed
      assert.equal(fs.readFileSync(policy, 'utf8'), theirs)
    })
  }
})
