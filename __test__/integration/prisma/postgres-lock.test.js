'use strict'

// Prisma transactions run under a Postgres lock. Without the lock, they would lose updates.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { openProvider, usePostgres } = require('../fallback/postgres')
const { generateClient } = require('./generate')

const server = usePostgres()

/** The client for `schema.prisma`. It is written into `node_modules`. */
function makeClient(url) {
  generateClient(__dirname)
  const { PrismaClient } = require('./node_modules/@prisma/client')
  const { PrismaPg } = require('./node_modules/@prisma/adapter-pg')
  return new PrismaClient({ adapter: new PrismaPg({ connectionString: url }) })
}

test('fifty concurrent Prisma transactions under a Postgres lock lose no update', async (t) => {
  const { provider, pool } = openProvider(t, server.url)
  await pool.query('CREATE TABLE "Stock" (id int PRIMARY KEY, "left" int NOT NULL)')
  const prisma = makeClient(server.url)
  t.after(() => prisma.$disconnect())
  await prisma.stock.create({ data: { id: 1, left: 100 } })
  const buy = () =>
    prisma.$transaction(async (tx) => {
      const { left } = await tx.stock.findUniqueOrThrow({ where: { id: 1 } })
      await tx.stock.update({ where: { id: 1 }, data: { left: left - 1 } })
    })
  const buyers = Array.from({ length: 50 }, () => provider.withLock('stock:1', 60_000, buy, { wait: 120_000 }))
  await Promise.all(buyers)
  assert.deepEqual(await prisma.stock.findMany(), [{ id: 1, left: 50 }])
})
