// The waiters of the recipes in docs/recipes/token-refresh.md share one attempt, so they do not hammer a failing API.

import { strict as assert } from 'node:assert'
import { readFileSync } from 'node:fs'
import { after, before, describe, test } from 'node:test'
import { RedlockModule, RedlockService } from 'quorlock/nestjs'
import { DataSource } from 'typeorm'
import { RotatingTokens } from './recipes/rotating-token.js'
import { Tokens } from './recipes/token.js'
import { memory, postgres, start, waitFor } from './support.js'

describe('token recipes', () => {
  let server: Awaited<ReturnType<typeof postgres>>
  let db: DataSource

  before(async () => {
    server = await postgres()
    const { user: username, ...options } = server.options
    db = await new DataSource({ type: 'postgres', username, ...options }).initialize()
    await db.query(readFileSync('node_modules/quorlock/examples/recipes/tables.sql', 'utf8'))
    await db.query("INSERT INTO connections VALUES ('ann', 'access', 'refresh', '2000-01-01')")
  })
  after(async () => {
    await db?.destroy()
    await server?.stop()
  })

  /** Each creates its service with this API, and returns a function that asks the service for a token. */
  const recipes = {
    token(redlock: RedlockService, api: () => Promise<never>) {
      const tokens = new Tokens(redlock, db, { newToken: api, profile: api })
      return () => tokens.token()
    },
    'rotating token'(redlock: RedlockService, api: () => Promise<never>) {
      const tokens = new RotatingTokens(redlock, db, { refresh: api })
      return () => tokens.accessToken('ann')
    },
  }

  for (const [name, create] of Object.entries(recipes)) {
    test(`the recipe for refreshing a ${name} calls a failing API only twice for 25 concurrent callers`, async (t) => {
      const app = await start(t, { imports: [RedlockModule.forRoot({ nodes: memory() })] })
      const redlock = app.get(RedlockService)
      let calls = 0
      const getToken = create(redlock, async () => {
        if (++calls === 1) await waitFor(() => redlock.stats().waiting === 24)
        throw new Error('the API is down')
      })

      // This is the worst case: 24 callers arrive while the call of the first is under way.
      const fail = () => assert.rejects(getToken(), /the API is down/)
      const first = fail()
      await waitFor(() => calls === 1)
      await Promise.all([first, ...Array.from({ length: 24 }, fail)])
      assert.equal(calls, 2)
    })
  }
})
