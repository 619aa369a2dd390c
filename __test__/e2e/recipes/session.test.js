'use strict'

// With examples/recipes/lock-session.ts, a session keeps every change.

const assert = require('node:assert/strict')
const path = require('node:path')
const { before, test } = require('node:test')
const { buildService } = require('./build')
const { PATIENT } = require('../../helpers/timeouts')
const { Child } = require('../../../testbed/child')
const { useCluster } = require('../../../testbed/cluster')

const cluster = useCluster(3)
let built
before(async () => {
  built = await buildService(['sessions.ts'])
})

const setups = {
  Express: { library: 'express-session' },
  'Express with ids in base64': { library: 'express-session', hasBase64Ids: true },
  Fastify: { library: '@fastify/session' },
  '@fastify/session 11.0 with ids in base64': { library: '@fastify/session-11.0', hasBase64Ids: true },
}

for (const [name, setup] of Object.entries(setups)) {
  test(`the session lock recipe loses no change on ${name}, even if handlers fail, clients disconnect or other requests only read`, async (t) => {
    const locks = { nodes: cluster.urls, ...PATIENT, wait: 120_000 }
    const child = new Child(path.join(built, 'sessions.js'), { args: [JSON.stringify({ ...setup, locks })] })
    t.after(() => child.stop())
    const urls = await child.message(Array.isArray, 120_000)
    const [cookie] = (await fetch(`${urls[0]}/add?item=first`)).headers.get('set-cookie').split(';')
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
