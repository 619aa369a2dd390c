import assert from 'node:assert/strict'

export default {
  'cards.service.ts': async ({ Card, CardsService }, { startApp, require }) => {
    const { EntityManager, EntitySchema, RequestContext } = require('@mikro-orm/core')
    const id = { type: 'number', primary: true }
    const Account = new EntitySchema({ name: 'Account', properties: { id, balance: { type: 'number' } } })
    const account = { kind: 'm:1', entity: () => Account }
    const usedBy = { type: 'string', nullable: true }
    const cards = new EntitySchema({ class: Card, properties: { id, account, usedBy } })
    const { PGHOST: host, PGPORT: port, PGUSER: user, PGDATABASE: dbName } = process.env
    const options = { entities: [Account, cards], host, port, user, dbName }
    const { em, schema } = await require('@mikro-orm/postgresql').MikroORM.init(options)
    await schema.create()
    await em.fork().insert(Card, { id: 1, account: await em.fork().insert(Account, { balance: 0 }) })

    const app = await startApp({ providers: [{ provide: EntityManager, useValue: em }, CardsService] })
    const loadCard = (manager) => manager.findOneOrFail(Card, 1, { populate: ['account'] })
    const inRequest = (work) => RequestContext.create(em, work)

    // Another request gets its turn between this one's guard and its lock.
    await inRequest(async () => {
      await loadCard(em)
      await inRequest(() => app.get(CardsService).topUp(1, 10))
      await app.get(CardsService).topUp(1, 5)
    })
    assert.equal((await loadCard(em.fork())).account.balance, 15)

    // A change that is flushed before the call is kept, and a later flush does not undo another request's top-up.
    await inRequest(async () => {
      const card = await loadCard(em)
      card.usedBy = 'ann'
      await em.flush()
      await app.get(CardsService).topUp(1, 5)
      await inRequest(() => app.get(CardsService).topUp(1, 10))
      await em.flush()
    })
    const saved = await loadCard(em.fork())
    assert.deepEqual([saved.usedBy, saved.account.balance], ['ann', 30])

    // The lock is lost between the read and the write.
    const redlock = app.get(require('quorlock/nestjs').RedlockService)
    em.getEventManager().registerSubscriber({ beforeUpdate: () => redlock.close({ timeout: 0 }) })
    await assert.rejects(
      inRequest(() => app.get(CardsService).topUp(1, 5)),
      { code: 'ERR_LOCK_LOST' },
    )
    assert.equal((await loadCard(em.fork())).account.balance, 30)
  },
}
