'use strict'

// With examples/recipes/lock-session.ts, a session keeps every change, lasts while it is in use, and stays deleted after
// a logout. The sessions are in connect-redis, which unlike MemoryStore derives their expiry from the cookie.

const assert = require('node:assert/strict')
const path = require('node:path')
const { before, test } = require('node:test')
const { buildService } = require('./build')
const { hasNoLeftoverKeys } = require('../../helpers/quorlock')
const { PATIENT } = require('../../helpers/timeouts')
const { Child } = require('../../../testbed/child')
const { useCluster } = require('../../../testbed/cluster')
const { waitFor } = require('../../../testbed/wait')

const cluster = useCluster(3)
const store = useCluster(1)
let built
before(() => {
  built = buildService(['sessions.ts'])
})

async function startApplications(t, { wait = 120_000, ...setup } = {}) {
  const locks = { nodes: cluster.urls, ...PATIENT, wait }
  const child = new Child(path.join(built, 'sessions.js'), {
    args: [JSON.stringify({ ...setup, locks, storeUrl: store.urls[0] })],
  })
  t.after(() => child.stop())
  return { child, urls: await child.message(Array.isArray, 120_000) }
}

/** Resolves with the session's cookie. */
async function createSession(url) {
  const response = await fetch(`${url}/add?item=first`)
  await response.text() // Express sends the headers before it has saved the session
  return response.headers.get('set-cookie').split(';')[0]
}

const setups = {
  Express: {},
  'Express with ids in base64': { hasBase64Ids: true },
}

for (const [name, setup] of Object.entries(setups)) {
  test(`the session lock recipe loses no change on ${name}, even if handlers fail, clients disconnect or other requests only read`, async (t) => {
    const { child, urls } = await startApplications(t, setup)
    const cookie = await createSession(urls[0])
    const get = (i, route, signal) => fetch(`${urls[i % 2]}/${route}`, { headers: { cookie }, signal })
    const add = async (item, i) => {
      const client = new AbortController()
      const answer = get(i, `add?item=${item}`, client.signal).catch(() => {})
      if (item.startsWith('leaves'))
        await child.message((running) => running === item, 60_000).then(() => client.abort())
      await Promise.all([answer, get(i, 'items')])
    }
    const items = Array.from({ length: 60 }, (_, i) => `${['stays', 'fails', 'leaves'][i % 3]}-${i}`)
    await Promise.all(items.map(add))
    await add('last', 0) // it waits for the handlers whose clients have left
    assert.deepEqual((await (await get(0, 'items')).json()).sort(), ['gift', 'first', ...items, 'last'].sort())
  })
}

test('the session lock recipe keeps an active session after maxAge has passed since the login, and renews its expiry', async (t) => {
  const { urls } = await startApplications(t)
  const [redis] = store.servers
  await redis.command('FLUSHALL')
  const headers = { cookie: await createSession(urls[0]) }

  // This is a session after an hour of requests. They have extended the key, but not the date that is stored in it.
  const [key] = await redis.command('KEYS', '*')
  const session = JSON.parse(await redis.command('GET', key))
  session.cookie.expires = new Date(Date.now() - 60_000)
  await redis.command('SET', key, JSON.stringify(session), 'EX', 600)

  await (await fetch(`${urls[1]}/add?item=second`, { headers })).text()

  assert.equal(await (await fetch(`${urls[0]}/items`, { headers })).text(), '["gift","first","second"]')
  const ttlSeconds = await redis.command('TTL', key)
  assert.ok(ttlSeconds > 600 && ttlSeconds <= 3600, `the session expires in ${ttlSeconds} s, instead of an hour`)
})

test('a request that waits behind a logout restores neither the session nor its cookie, even if a guard and a filter use it', async (t) => {
  const { child, urls } = await startApplications(t)
  const headers = { cookie: await createSession(urls[0]) }

  const logout = fetch(`${urls[0]}/logout`, { headers })
  await child.message((step) => step === 'logging out', 60_000)
  const visit = fetch(`${urls[1]}/visit`, { headers, signal: AbortSignal.timeout(60_000) })
  await child.message((step) => step === 'visiting', 60_000)
  child.send('go on')

  assert.equal((await logout).status, 200)
  const response = await visit
  assert.equal(await response.text(), 'failed to load session')
  assert.equal(await (await fetch(`${urls[0]}/items`, { headers })).text(), '', 'the session is back')
  assert.equal(response.headers.get('set-cookie'), null, 'the cookie is back')
})

test('a request does not undo a logout that happened while its process was paused', async (t) => {
  const { child, urls } = await startApplications(t)
  const [redis] = store.servers
  const headers = { cookie: await createSession(urls[0]) }

  const paused = fetch(`${urls[0]}/paused`, { headers })
  await child.message((step) => step === 'working', 60_000)
  child.kill('SIGSTOP')
  child.send('go on')
  await waitFor(() => hasNoLeftoverKeys(cluster.servers), { deadline: 60_000, what: 'the lock has expired' })
  await redis.command('FLUSHALL') // as a logout does
  child.kill('SIGCONT')

  await (await paused).text()
  assert.deepEqual(await redis.command('KEYS', '*'), [], 'the session is back')
})

test('a request that is refused the lock does not save its copy, even if a guard and a filter use it', async (t) => {
  const { child, urls } = await startApplications(t, { wait: 0 })
  const [redis] = store.servers
  await redis.command('FLUSHALL')
  const headers = { cookie: await createSession(urls[0]) }
  const logout = fetch(`${urls[0]}/logout`, { headers })
  await child.message((step) => step === 'logging out', 60_000)

  const response = await fetch(`${urls[1]}/visit`, { headers })
  await response.text()

  const [key] = await redis.command('KEYS', '*')
  assert.doesNotMatch(await redis.command('GET', key), /lastSeen/)
  assert.equal(response.headers.get('set-cookie'), null)
  child.send('go on')
  assert.equal((await logout).status, 200)
})

for (const route of ['slow', 'slow-with-own-response']) {
  test(`a request that has lost its lock does not undo a logout (/${route})`, async (t) => {
    const { child, urls } = await startApplications(t)
    const [redis] = store.servers
    await redis.command('FLUSHALL')
    const headers = { cookie: await createSession(urls[0]) }

    const slow = fetch(`${urls[0]}/${route}`, { headers })
    await child.message((step) => step === 'working', 60_000)
    for (const server of cluster.servers) {
      for (const key of await server.command('KEYS', 'lock:session:*'))
        await server.command('SET', key, 'other', 'PX', 60_000)
    }
    await redis.command('FLUSHALL') // as a logout does
    child.send('go on')

    const response = await slow
    await response.text()
    assert.deepEqual(await redis.command('KEYS', '*'), [], 'the session is back')
    assert.equal(response.headers.get('set-cookie'), null, 'the cookie is back')
  })
}

test('the session lock recipe fails on Fastify, instead of running the handler without a lock', async (t) => {
  const { urls } = await startApplications(t, { isFastify: true })
  const response = await fetch(`${urls[0]}/unguarded`)
  assert.match(await response.text(), /LockSession needs express-session/)
})
