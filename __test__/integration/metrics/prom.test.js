// quorlock/metrics with the published prom-client, over three real servers.
// Cases from other projects: prometheus/client_js#63, prometheus/client_js#381

const assert = require('node:assert/strict')
const { once } = require('node:events')
const fs = require('node:fs')
const path = require('node:path')
const { describe, test } = require('node:test')
const client = require('prom-client')
const { observeWithProm } = require('../../../dist/metrics')
const { RECORDED_METRICS, SAMPLED_METRICS } = require('../../../dist/metrics/definitions')
const { getUnreachableUrls } = require('../fallback/unreachable-nodes')
const { useCluster } = require('../../../testbed/cluster')
const { createRedlock, connectRedlock, connectAllNodes, uniqueKey, FallbackLock } = require('../../helpers/quorlock')
const { loadTool } = require('../../../testbed/peers')
const { waitFor } = require('../../../testbed/wait')
const { startRedisCluster } = require('../../../testbed/redis-cluster')
const { captureWarnings } = require('../../helpers/warnings')
const { observe, readSeries } = require('./helpers')

describe('observeWithProm', () => {
  const cluster = useCluster(3)

  test('the Prometheus metrics count acquire calls by outcome, starting at zero', async (t) => {
    const redlock = await connectRedlock(t, cluster.urls)
    const { readMetric } = observe(t, { redlock })
    const count = (outcome) => readMetric('acquire_seconds_count', { outcome, redlock: 'default' })
    const all = ['acquired', 'contended', 'skipped', 'unavailable', 'aborted', 'closed', 'degraded', 'lost']
    for (const outcome of all) assert.equal(await count(outcome), 0, 'it is there from the start')

    const key = uniqueKey()
    await redlock.acquire(key, 20_000)
    await assert.rejects(redlock.acquire(key, 20_000, { wait: 0 }))
    assert.equal(await redlock.tryAcquire(key, 20_000), null)
    await assert.rejects(redlock.acquire(key, 20_000, { signal: AbortSignal.abort() }))
    await redlock.close({ timeout: 0 })
    await assert.rejects(redlock.acquire(key, 20_000))
    const counts = await Promise.all(all.map(count))
    assert.deepEqual(counts, [1, 1, 1, 0, 1, 1, 0, 0])
    assert.ok((await readMetric('acquire_seconds_sum', { outcome: 'acquired' })) > 0)
  })

  test('observeWithProm() can add a second instance to an already scraped OpenMetrics registry, and stopping both empties it', async (t) => {
    const register = new client.Registry()
    register.setContentType(client.Registry.OPENMETRICS_CONTENT_TYPE)
    const first = observeWithProm({ redlock: createRedlock(t, 'memory'), register })
    await register.metrics()

    const second = observeWithProm({ redlock: createRedlock(t, 'memory'), register, name: 'second' })
    first.stop()
    second.stop()
    assert.deepEqual(register.getMetricsAsArray(), [])
  })

  for (const [name, library] of Object.entries({
    'prom-client': client,
    '@prometheus-io/client': loadTool('@prometheus-io/client'),
  })) {
    test(`each scrape of ${name} calls stats() once for each instance`, async (t) => {
      const register = new library.Registry()
      const spies = ['first', 'second'].map((name) => {
        const redlock = createRedlock(t, 'memory')
        observe(t, { redlock, name, register, client: library })
        return t.mock.method(redlock, 'stats').mock
      })
      const countCalls = () => spies.map((spy) => spy.callCount())

      await register.metrics()
      assert.deepEqual(countCalls(), [1, 1])
      await register.getMetricsAsJSON()
      assert.deepEqual(countCalls(), [2, 2])
    })
  }

  test('a scrape shows current values, however soon it follows another scrape or the reading of one metric', async (t) => {
    const stats = createRedlock(t, 'memory').stats()
    let held = 0
    const { register } = observe(t, { redlock: { stats: () => ({ ...stats, held }) } })
    const scrape = () => readSeries(register, 'quorlock_locks_held', {})

    const scrapes = [1, 2, 3].map((count) => {
      held = count
      return scrape()
    })
    assert.deepEqual(await Promise.all(scrapes), [1, 2, 3])

    for (const { name } of SAMPLED_METRICS) {
      const reading = register.getSingleMetric(name).get()
      held += 1
      assert.equal(await scrape(), held, `a scrape during ${name}`)
      await reading

      await register.getSingleMetric(name).get()
      held += 1
      const { values } = await register.getSingleMetric('quorlock_locks_held').get()
      assert.equal(values[0].value, held, `one metric after ${name}`)
    }
  })

  test('the Prometheus metrics count calls that found no quorum and calls that the fallback served', async (t) => {
    const strict = createRedlock(t, await getUnreachableUrls())
    const redlock = new FallbackLock(strict, 'local')
    const { readMetric } = observe(t, { redlock })
    const count = (outcome) => readMetric('acquire_seconds_count', { outcome })
    await assert.rejects(strict.acquire('a', 1000, { wait: 0 }), { code: 'ERR_QUORUM_UNAVAILABLE' })
    assert.deepEqual([await count('unavailable'), await count('degraded')], [1, 0])
    await redlock.withLock('a', 1000, () => {})
    assert.deepEqual([await count('unavailable'), await count('degraded')], [1, 1])
    assert.equal(await readMetric('degraded'), 1)
  })

  test('the Prometheus metrics label a node with its address, without the password', async (t) => {
    const [{ port }] = cluster.servers
    const redlock = createRedlock(t, `redis://app:s3cret@127.0.0.1:${port}`)
    const { register } = observe(t, { redlock })
    await assert.rejects(redlock.acquire('a', 1000, { wait: 0 }), { code: 'ERR_QUORUM_UNAVAILABLE' })
    const text = await register.metrics()
    assert.match(text, new RegExp(`node="127.0.0.1:${port}"`))
    assert.doesNotMatch(text, /s3cret/)
  })

  test('the Prometheus gauges show the current numbers of held locks and waiting calls', async (t) => {
    const redlock = await connectRedlock(t, cluster.urls)
    const { readMetric } = observe(t, { redlock })
    const gauges = async () => [await readMetric('locks_held'), await readMetric('calls_waiting')]
    assert.deepEqual(await gauges(), [0, 0])
    const key = uniqueKey()
    const lock = await redlock.acquire(key, 20_000)
    const waits = redlock.acquire(key, 20_000, { wait: 20_000 })
    await waitFor(() => redlock.stats().waiting === 1)
    assert.deepEqual(await gauges(), [1, 1])
    await lock.release()
    await (await waits).release()
    assert.deepEqual(await gauges(), [0, 0])
    assert.equal(await readMetric('hold_seconds_count', { outcome: 'released' }), 2)
    assert.ok((await readMetric('hold_seconds_sum', { outcome: 'released' })) > 0)
  })

  test('the Prometheus metrics show who leads an election, and do not count a standby as a waiting call', async (t) => {
    const election = uniqueKey()
    const campaign = async () => {
      const redlock = await connectRedlock(t, cluster.urls)
      const { readMetric } = observe(t, { redlock })
      const stop = new AbortController()
      const lead = ({ signal }) => once(signal, 'abort')
      const ended = redlock.runAsLeader(election, 20_000, lead, { signal: stop.signal })
      const resign = () => {
        stop.abort()
        return ended
      }
      return { redlock, readMetric, resign, readLeader: () => readMetric('leader', { election }) }
    }

    const first = await campaign()
    await waitFor(async () => (await first.readLeader()) === 1)
    const second = await campaign()
    await waitFor(() => second.redlock.stats().timedOut === 1 && second.redlock.stats().waiting === 1)
    assert.deepEqual([await second.readLeader(), await second.readMetric('calls_waiting')], [0, 0])

    const key = uniqueKey()
    const lock = await first.redlock.acquire(key, 20_000)
    const call = second.redlock.withLock(key, 20_000, () => {}, { wait: 20_000 })
    await waitFor(() => second.redlock.stats().waiting === 2)
    assert.equal(await second.readMetric('calls_waiting'), 1)
    await Promise.all([lock.release(), call])

    await first.resign()
    await waitFor(async () => (await second.readLeader()) === 1)
    assert.equal(await first.readLeader(), undefined)
    const count = (outcome) => second.readMetric('acquire_seconds_count', { outcome })
    assert.deepEqual([await count('acquired'), await count('contended')], [1, 0])
    await second.resign()
  })

  test('the Prometheus metrics count extensions, and count lost locks by reason', async (t) => {
    const redlock = await connectRedlock(t, cluster.urls)
    const { readMetric } = observe(t, { redlock, keyClass: () => 'order' })
    const lost = (reason) => readMetric('locks_lost_total', { reason })
    assert.deepEqual([await lost('expired'), await lost('closed')], [0, 0])
    await redlock.acquire(uniqueKey(), 200, { wait: 60_000 })
    const lock = await redlock.acquire(uniqueKey(), 60_000)
    await lock.extend()
    await waitFor(async () => (await lost('expired')) === 1)
    await redlock.close({ timeout: 0 })
    assert.equal(await lost('closed'), 1)
    assert.equal(await readMetric('extensions_total'), 1)
  })

  test('the Prometheus metrics count a renewal that succeeds shortly before expiry as a late renewal, and not as a lost lock', async (t) => {
    const redlock = await connectAllNodes(t, cluster.urls)
    const { readMetric } = observe(t, { redlock })
    const late = () => readMetric('renewals_late_total')
    const ttl = 9000
    const lock = await redlock.acquire(uniqueKey(), ttl, { renew: true })
    for (const server of cluster.servers.slice(1)) server.pause()
    // A lock that is lost would have nothing left either.
    await waitFor(() => lock.remaining < ttl / 3)
    assert.equal(await late(), 0)
    for (const server of cluster.servers.slice(1)) server.resume()
    await waitFor(() => lock.remaining > ttl / 2)
    assert.equal(await late(), 1)
    assert.equal(await readMetric('locks_lost_total', { reason: 'expired' }), 0)
  })

  test('the Prometheus metrics show whether each node is up, and its round-trip times', async (t) => {
    const redlock = await connectAllNodes(t, cluster.urls)
    const { readMetric } = observe(t, { redlock })
    const names = redlock.stats().nodes.map(({ name }) => name)
    const up = () => Promise.all(names.map((node) => readMetric('node_up', { node })))
    await redlock.withLock(uniqueKey(), 5000, () => {})
    assert.deepEqual(await up(), [1, 1, 1])
    // Before its first answer, a node has no round trips.
    await waitFor(() => redlock.stats().nodes[0].rtt.p50 > 0)
    const p50 = await readMetric('node_round_trip_seconds', { node: names[0], quantile: '0.5' })
    const p99 = await readMetric('node_round_trip_seconds', { node: names[0], quantile: '0.99' })
    assert.ok(p50 > 0 && p99 >= p50 && p99 < 10, `${p50} and ${p99}, in seconds`)
    await cluster.servers[0].kill()
    await waitFor(async () => (await up()).join() === '0,1,1')
    await cluster.servers[0].launch()
    await waitFor(async () => (await up()).join() === '1,1,1')
  })

  test('the Prometheus metrics are labelled with the class that keyClass returns for each key', async (t) => {
    const redlock = await connectRedlock(t, cluster.urls)
    const seen = []
    const keyClass = (key) => {
      seen.push(key)
      return typeof key === 'string' ? key.split(':')[0] : 'several'
    }
    const { readMetric } = observe(t, { redlock, keyClass })
    await redlock.withLock('stock:1', 5000, () => {})
    await redlock.withLock('stock:2', 5000, () => {})
    await redlock.withLock(['order:1', 'order:2'], 5000, () => {})
    const acquired = (name) => readMetric('acquire_seconds_count', { outcome: 'acquired', key_class: name })
    assert.deepEqual([await acquired('stock'), await acquired('several'), await acquired('order')], [2, 1, undefined])
    assert.equal(await readMetric('hold_seconds_count', { outcome: 'released', key_class: 'stock' }), 2)
    assert.deepEqual(seen.at(-1), ['order:1', 'order:2'])
  })
})

test('the Prometheus series that alerts rely on exist before the first failure, even with keyClass', async (t) => {
  const redlock = createRedlock(t, await getUnreachableUrls())
  const { readMetric } = observe(t, { redlock, keyClass: () => 'order' })
  const failed = (outcome) => readMetric('acquire_seconds_count', { outcome })
  assert.deepEqual([await failed('unavailable'), await failed('foreign')], [0, 0])
  await assert.rejects(redlock.acquire('a', 1000, { wait: 0 }), { code: 'ERR_QUORUM_UNAVAILABLE' })
  assert.equal(await failed('unavailable'), 1)
})

describe('several observations with prom-client', () => {
  test('several instances can share a Prometheus registry, which is emptied when the last one stops reporting', async (t) => {
    const register = new client.Registry()
    const [orders, stock] = [createRedlock(t, 'memory:orders'), createRedlock(t, 'memory:stock')]
    const one = observe(t, { register, redlock: orders, name: 'orders' })
    const two = observe(t, { register, redlock: stock, name: 'stock', keyClass: () => 'all' })
    await orders.withLock('a', 1000, () => {})
    await stock.withLock('a', 1000, () => {})
    assert.equal(await one.readMetric('acquire_seconds_count', { redlock: 'orders', outcome: 'acquired' }), 1)
    assert.equal(await one.readMetric('acquire_seconds_count', { redlock: 'stock', key_class: 'all' }), 1)
    one.stop()
    one.stop()
    assert.equal(await two.readMetric('locks_held', { redlock: 'orders' }), undefined)
    assert.equal(await two.readMetric('locks_held', { redlock: 'stock' }), 0)
    await orders.withLock('a', 1000, () => {})
    assert.equal(
      await two.readMetric('acquire_seconds_count', { redlock: 'orders', outcome: 'acquired' }),
      1,
      'stopped',
    )
    two.stop()
    assert.equal(await register.metrics(), '\n')
    const again = observe(t, { register, redlock: orders, name: 'orders' })
    assert.equal(await again.readMetric('locks_held', { redlock: 'orders' }), 0)
  })

  test('observeWithProm() throws if the same instance or name is already observed in the registry', (t) => {
    const register = new client.Registry()
    const [redlock, other] = [createRedlock(t, 'memory:a'), createRedlock(t, 'memory:b')]
    observe(t, { register, redlock })
    const assertRefused = (options, message) =>
      assert.throws(() => observeWithProm({ client, register, ...options }), { code: 'ERR_QUORLOCK_OBSERVED', message })
    assertRefused(
      { redlock },
      /"default" is already observed in this registry\. Call stop\(\) on that observation first/,
    )
    assertRefused({ redlock, name: 'again' }, /"default" is already observed/)
    assertRefused({ redlock: other }, /another instance called "default".*name/)
    observe(t, { register, redlock: other, name: 'other' })
    observe(t, { redlock })
  })

  test('observeWithProm() works on a cleared registry, and stopping an earlier observer leaves the new metrics in place', async (t) => {
    const register = new client.Registry()
    const [one, two] = [createRedlock(t, 'memory:a'), createRedlock(t, 'memory:b')]
    const first = observe(t, { register, redlock: one })
    register.clear()
    const second = observe(t, { register, redlock: two })
    first.stop()
    assert.equal(await second.readMetric('locks_held'), 0, 'the first one does not remove the metrics of the second')
  })
})

test('metrics aggregated over cluster workers show the total of held locks, the age of the oldest, and a node as down if any worker sees it down', async (t) => {
  const ages = [5000, 3000]
  const workers = ages.map(async (oldestHeldFor, i) => {
    const stats = {
      ...createRedlock(t, 'memory').stats(),
      held: 1,
      oldestHeldFor,
      nodes: [{ name: 'a', state: i ? 'up' : 'down', rtt: {} }],
    }
    return observe(t, { redlock: { stats: () => stats } }).register.getMetricsAsJSON()
  })
  const register = client.AggregatorRegistry.aggregate(await Promise.all(workers))
  const samples = ['locks_held', 'oldest_lock_seconds', 'node_up'].map((name) =>
    readSeries(register, `quorlock_${name}`, {}),
  )
  assert.deepEqual(await Promise.all(samples), [2, 5, 0])
})

test('observeWithProm() throws on invalid options without registering any metric', (t) => {
  const redlock = createRedlock(t, 'memory')
  const register = new client.Registry()
  const TYPE = 'ERR_INVALID_ARG_TYPE'
  for (const [options, code, message] of [
    [{ redlock: undefined }, TYPE, /redlock must be a Redlock; got undefined/],
    [{ name: '' }, TYPE, /name/],
    [{ labels: {} }, 'ERR_INVALID_ARG_VALUE', /labels/],
    [{ keyClass: 'orders' }, TYPE, /keyClass must be a function/],
    [{ register: {} }, TYPE, /register must be a Registry/],
    [{ client: {} }, TYPE, /client must be what prom-client exports/],
  ]) {
    assert.throws(() => observeWithProm({ client, register, redlock, ...options }), { code, message })
  }
  assert.deepEqual(register.getMetricsAsArray(), [])
})

test('the metrics label all keyClass results beyond the first 100 as "other", and one warning is emitted that does not reveal the key', async (t) => {
  const warnings = captureWarnings(t, 'KEY_CLASS')
  const redlock = createRedlock(t, 'memory')
  const { readMetric } = observe(t, { redlock, keyClass: (key) => (key === 'secret' ? undefined : key) })
  await redlock.withLock('secret', 1000, () => {})
  for (let i = 0; i < 103; i += 1) await redlock.withLock(`key:${i}`, 1000, () => {})
  const acquired = (name) => readMetric('acquire_seconds_count', { outcome: 'acquired', key_class: name })
  assert.deepEqual([await acquired('key:99'), await acquired('key:100'), await acquired('other')], [1, undefined, 4])
  await waitFor(() => warnings.length === 1)
  assert.doesNotMatch(warnings[0], /secret/)
})

const ALL_METRICS = [...Object.values(RECORDED_METRICS), ...SAMPLED_METRICS]
const read = (...file) => fs.readFileSync(path.join(__dirname, '../../..', ...file), 'utf8')

test('with sharded, the metrics count the locks of all shards, and have one series for each shard', async (t) => {
  const cluster = await startRedisCluster({ shards: 2 })
  t.after(() => cluster.stop())
  const [healthy, failing] = cluster.servers.map(({ port }) => `127.0.0.1:${port}`)
  cluster.servers[0].pause() // Until it replies, the shards are unknown.
  const redlock = createRedlock(t, { url: cluster.servers[0].url, name: 'seed' }, { sharded: true })
  const { register, readMetric } = observe(t, { redlock })
  const readShards = async () => {
    const { values } = await register.getSingleMetric('quorlock_node_up').get()
    return Object.fromEntries(values.map(({ labels, value }) => [labels.node, value]))
  }
  assert.deepEqual(await readShards(), { seed: 0 })

  cluster.servers[0].resume()
  await redlock.connect({ timeout: 60_000 })
  // These keys are in the first and in the second half of the slots.
  for (const key of ['locks', 'foo']) await redlock.acquire(key, 20_000)
  assert.equal(await readMetric('acquire_seconds_count', { outcome: 'acquired' }), 2)
  assert.equal(await readMetric('locks_held'), 2)
  assert.deepEqual(await readShards(), { [healthy]: 1, [failing]: 1 })

  await cluster.servers[1].kill()
  await waitFor(async () => (await readMetric('node_up', { node: failing })) === 0)
  assert.deepEqual(await readShards(), { [healthy]: 1, [failing]: 0 })
})

test('the dashboard and the alerts only query metrics and labels that exist', () => {
  const names = new Map()
  for (const { name, kind, labels = [] } of ALL_METRICS) {
    const suffixes = kind === 'Histogram' ? ['_bucket', '_count', '_sum'] : ['']
    for (const suffix of suffixes) names.set(name + suffix, ['redlock', 'le', ...labels])
  }
  const panels = JSON.parse(read('lib', 'metrics', 'grafana.json')).panels.flatMap(({ targets = [] }) => targets)
  const alerts = read('lib', 'metrics', 'alerts.yml').split('- alert:').slice(1)
  assert.ok(panels.length > 10 && alerts.length > 3)
  for (const expr of [...panels.map(({ expr }) => expr), ...alerts]) {
    const queried = expr.match(/quorlock_\w+/g) ?? []
    const labels = [...expr.matchAll(/by \(([^)]+)\)/g)].flatMap(([, list]) => list.split(/, */))
    for (const name of queried) assert.ok(names.has(name), `${name} in ${expr}`)
    const known = [...queried.flatMap((name) => names.get(name)), 'job', 'instance']
    for (const label of labels) assert.ok(known.includes(label), `${label} in ${expr}`)
  }
})

test('each alert rule groups by service, so that a large service does not hide the failures of a small one', () => {
  const groups = [...read('lib', 'metrics', 'alerts.yml').matchAll(/ by \((.+?)\)/g)].map(([, labels]) => labels)
  assert.ok(groups.length > 3)
  for (const labels of groups) assert.match(labels, /^job, redlock\b/)
})
