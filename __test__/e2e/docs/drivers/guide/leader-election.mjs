import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { until } from '../until.mjs'

export default {
  'src/app.module.ts': async ({ AppModule }, { startApp, load }) => {
    const { PricePoller } = await load('./price-poller.js')
    const first = await startApp(AppModule)
    const leader = first.get(PricePoller)
    await until(() => leader.timer)

    const follower = (await startApp(AppModule)).get(PricePoller)
    await sleep(200)
    assert.equal(follower.timer, undefined)

    await first.close()
    await until(() => follower.timer)
  },

  'src/event-relay.ts': async ({ EventRelay }, { startApp }) => {
    const steps = []
    EventRelay.prototype.publishPendingEvents = async () => {
      steps.push('began')
      await sleep(200)
      steps.push('ended')
    }

    const app = await startApp({ providers: [EventRelay] })
    await until(() => steps.length > 0)
    await app.close()
    assert.equal(steps.at(-1), 'ended')
  },

  'src/search-indexer.ts': async ({ SearchIndexer }, { startApp }) => {
    const steps = []
    SearchIndexer.prototype.indexNextBatch = async function () {
      steps.push({ indexer: this, event: 'began' })
      await sleep(200)
      steps.push({ indexer: this, event: 'ended' })
    }

    const start = async () => (await startApp({ providers: [SearchIndexer] })).get(SearchIndexer)
    const leader = await start()
    await until(() => steps.length > 0)
    const follower = await start()

    // On a slow machine, the follower may not be waiting yet, and the leader is then elected again.
    const findTakeover = () => steps.findIndex(({ indexer }) => indexer === follower)
    await until(() => {
      leader.stepDown()
      return findTakeover() !== -1
    })
    assert.equal(steps[findTakeover() - 1].event, 'ended')
  },

  'relay.mjs': async ({ relayEvents }) => {
    const leaders = new Set()
    const campaign = (name) => {
      const stop = new AbortController()
      const ended = relayEvents(() => leaders.add(name), stop.signal)
      return () => {
        stop.abort()
        return ended
      }
    }

    const [stopFirst, stopSecond] = [campaign('first'), campaign('second')]
    await until(() => leaders.size > 0)
    await sleep(200)
    assert.deepEqual([...leaders], ['first'])

    await stopFirst()
    await until(() => leaders.has('second'))
    await stopSecond()
  },
}
