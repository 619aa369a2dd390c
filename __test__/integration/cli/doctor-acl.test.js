'use strict'

// Takes each command out of the documented ACL in turn. Either `doctor` objects, or every kind of lock still behaves.

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { useCluster } = require('../../../testbed/cluster')
const { waitFor } = require('../../../testbed/wait')
const { readDocumentedAcl } = require('../../contract/settings')
const {
  AS_OTHER_PROCESS,
  connectRedlock,
  getLeftoverKeys,
  uniqueKey,
  waitForWaiters,
} = require('../../helpers/quorlock')
const { runForJson } = require('./command')

const TTL = 60_000

const KINDS = {
  plain: { capacity: 1 },
  fenced: { capacity: 1, instanceOptions: { fencing: true } },
  array: { capacity: 1, isArray: true },
  semaphore: { capacity: 2, options: { limit: 2 } },
  shared: { capacity: 2, options: { shared: true }, rivalOptions: {} },
}

describe('doctor with one command less than the documented ACL', () => {
  const cluster = useCluster(1)
  const rules = readDocumentedAcl()

  async function addUserWithout(missing) {
    const [server, name] = [cluster.servers[0], `user-${rules.indexOf(missing)}`]
    for (const rule of ['on', '>secret', ...rules.filter((other) => other !== missing)]) {
      // As the page says, servers before 7.2 do not know this one.
      await server.command('ACL', 'SETUSER', name, rule).catch((error) => assert.equal(rule, '+client|setinfo', error))
    }
    return server.url.replace('//', `//${name}:secret@`)
  }

  /** Fills a key, has another process refused and queued, and passes the key on to it. */
  async function assertBehaves(t, url, { capacity, isArray, options, rivalOptions = options, instanceOptions }) {
    const [server, name] = [cluster.servers[0], uniqueKey('lock')]
    const key = isArray ? [`${name}:a`, `${name}:b`] : name
    const locks = await connectRedlock(t, url, instanceOptions)
    const rival = await connectRedlock(t, url, { ...instanceOptions, ...AS_OTHER_PROCESS })

    const held = []
    while (held.length < capacity) held.push(await locks.acquire(key, TTL, options))
    for (const lock of held) await lock.extend()
    assert.equal(await rival.tryAcquire(key, TTL, rivalOptions), null)

    const waiting = rival.acquire(key, TTL, { ...rivalOptions, wait: TTL / 2 })
    await waitForWaiters([server])
    for (const lock of held) assert.equal(await lock.release(), 'released')
    assert.equal(await (await waiting).release(), 'released')
    await waitFor(async () => (await getLeftoverKeys(server, `${name}*`)).length === 0, { what: 'no key is left' })
  }

  for (const missing of ['nothing', ...rules.filter((rule) => rule.startsWith('+'))]) {
    test(`without ${missing}, doctor objects or every kind of lock behaves`, async (t) => {
      const url = await addUserWithout(missing)
      const { code, warnings } = await runForJson([url], 'doctor')
      if (missing === 'nothing') assert.deepEqual([code, warnings], [0, []])
      if (code !== 0) return

      for (const kind of Object.values(KINDS)) await assertBehaves(t, url, kind)
    })
  }
})
