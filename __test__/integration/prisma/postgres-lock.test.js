'use strict'

// Prisma transactions run under a Postgres lock. Without the lock, they would lose updates.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { loadTool } = require('../../../testbed/peers')
const { makeWorkspace } = require('../../e2e/docs/samples')
const { openProvider, usePostgres } = require('../fallback/postgres')
const { generateClient } = require('./generate')

const server = usePostgres()

/** The client for `schema.prisma`. It is generated in a temporary project. */
function makeClient(url) {
  const { folder } = makeWorkspace({ 'testbed/packages/tools': ['@prisma'] })
  fs.copyFileSync(path.join(__dirname, 'schema.prisma'), path.join(folder, 'schema.prisma'))
  generateClient(folder)
  const { PrismaClient } = require(path.join(folder, 'client'))
  const { PrismaPg } = loadTool('@prisma/adapter-pg')
  // A stalled machine can exceed Prisma's default limits for a transaction.
  const transactionOptions = { maxWait: 60_000, timeout: 60_000 }
  return new PrismaClient({ adapter: new PrismaPg({ connectionString: url }), transactionOptions })
}

test('fifty concurrent Prisma transactions under a Postgres lock lose no update', async (t) => {
  const prisma = makeClient(server.url)
  t.after(() => prisma.$disconnect())
  const { provider, pool } = openProvider(t, server.url)
  await pool.query('CREATE TABLE "Stock" (id int PRIMARY KEY, "left" int NOT NULL)')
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
