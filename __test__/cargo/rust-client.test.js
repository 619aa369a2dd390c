'use strict'

// A program in Rust and this process add to the same number in turn. No addition is lost.

const assert = require('node:assert/strict')
const { spawn } = require('node:child_process')
const { once } = require('node:events')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { test } = require('node:test')
const { setTimeout: sleep } = require('node:timers/promises')
const { useCluster } = require('../../testbed/cluster')
const { createRedlock, uniqueKey } = require('../helpers/quorlock')
const { waitFor } = require('../../testbed/wait')

const TIMES = 300
const cluster = useCluster(3)

test('a Rust program and a Node.js process lose no updates when they increment a counter under the same lock', async (t) => {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'quorlock-'))
  t.after(() => fs.rmSync(folder, { recursive: true }))
  const [key, file] = [uniqueKey(), path.join(folder, 'count')]
  fs.writeFileSync(file, '0')
  const ports = cluster.ports.map(String)
  // Without `--package`, cargo reuses what `cargo test` has built.
  const program = ['--example', 'shared_counter']
  const child = spawn('cargo', ['run', '--quiet', ...program, '--', key, file, String(TIMES), ...ports], {
    cwd: path.join(__dirname, '../..'),
    stdio: 'inherit',
  })
  const ended = once(child, 'exit')
  t.after(() => child.kill())

  const redlock = createRedlock(t, cluster.urls)
  const add = () =>
    redlock.withLock(
      key,
      5000,
      async () => {
        const count = Number(fs.readFileSync(file, 'utf8'))
        await sleep(1)
        fs.writeFileSync(file, String(count + 1))
      },
      { wait: 60_000 },
    )
  await waitFor(() => fs.readFileSync(file, 'utf8') !== '0', { deadline: 480_000, what: 'the program has begun' })
  for (let i = 0; i < TIMES; i += 1) await add()
  assert.deepEqual(await ended, [0, null])
  assert.equal(fs.readFileSync(file, 'utf8'), String(2 * TIMES))
})
