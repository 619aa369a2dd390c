// quorlock/metrics with the published SDK of OpenTelemetry.
// Cases from other projects: prometheus/client_js#63

const assert = require('node:assert/strict')
const { describe, test } = require('node:test')
const { LOST_REASONS } = require('../../../dist/errors/lost-reasons')
const { observeWithOpenTelemetry } = require('../../../dist/metrics')
const { SAMPLED_METRICS } = require('../../../dist/metrics/definitions')
const { connectRedlock, createRedlock, uniqueKey } = require('../../helpers/quorlock')
const { loadTool } = require('../../../testbed/peers')
const { waitFor } = require('../../../testbed/wait')
const { captureWarnings } = require('../../helpers/warnings')
const prom = require('./helpers')

const { PrometheusSerializer } = loadTool('@opentelemetry/exporter-prometheus')
const { TracerProvider, InMemorySpanExporter, SimpleSpanProcessor } = loadTool('@opentelemetry/sdk-trace')
const { MeterProvider, MetricReader, DataPointType } = loadTool('@opentelemetry/sdk-metrics')

/** Collects when the test asks for it, and not by a timer. */
class Reader extends MetricReader {
  onForceFlush() {}
  onShutdown() {}
}

/** A meter of the SDK; `points(name)` collects and gives the points of one metric. */
function makeMeter(t) {
  const reader = new Reader()
  const provider = new MeterProvider({ readers: [reader] })
  t.after(() => provider.shutdown())
  const collect = async () => {
    const { resourceMetrics, errors } = await reader.collect()
    assert.deepEqual(errors, [])
    return resourceMetrics
  }
  const metric = async (name) => {
    const { scopeMetrics } = await collect()
    return scopeMetrics.flatMap(({ metrics }) => metrics).find(({ descriptor }) => descriptor.name === name)
  }
  const points = async (name) =>
    ((await metric(name))?.dataPoints ?? []).map(({ attributes, value }) => [attributes, value.count ?? value])
  return { meter: provider.getMeter('orders'), collect, metric, points }
}

function observe(t, options) {
  const observation = observeWithOpenTelemetry(options)
  t.after(() => observation.stop())
  return observation
}

test('the OpenTelemetry metrics record acquire and hold times in seconds, by outcome', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const { meter, metric, points } = makeMeter(t)
  observe(t, { redlock, meter })
  const key = uniqueKey()
  await redlock.withLock(key, 5000, async () => {
    await assert.rejects(redlock.acquire(key, 5000, { wait: 0 }))
    await redlock.tryAcquire(key, 5000)
  })
  const at = (outcome) => ({ redlock: 'default', outcome })
  assert.deepEqual(await points('quorlock_acquire_seconds'), [
    [at('acquired'), 1],
    [at('contended'), 1],
    [at('skipped'), 1],
  ])
  assert.deepEqual(await points('quorlock_hold_seconds'), [[at('released'), 1]])
  const { descriptor, dataPointType, dataPoints } = await metric('quorlock_acquire_seconds')
  assert.equal(descriptor.unit, 's')
  assert.equal(dataPointType, DataPointType.HISTOGRAM)
  assert.equal(dataPoints[0].value.buckets.boundaries[0], 0.0005)
  assert.ok(dataPoints[0].value.sum > 0)
})

test('a call that waits for a lock creates an OpenTelemetry span with the id of the holder', async (t) => {
  const redlock = await connectRedlock(t, 'memory')
  const { meter } = makeMeter(t)
  const spans = new InMemorySpanExporter()
  const provider = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter: spans })] })
  t.after(() => provider.shutdown())
  observe(t, { redlock, meter, tracer: provider.getTracer('orders') })
  const key = uniqueKey()
  const lock = await redlock.acquire(key, 20_000)
  await assert.rejects(redlock.acquire(key, 5000, { wait: 200 }))
  const seconds = ({ duration }) => duration[0] + duration[1] / 1e9
  // On a busy machine, the first call waits longer than 5 ms, too.
  assert.ok(spans.getFinishedSpans().every((span) => seconds(span) > 0.005))
  const span = spans.getFinishedSpans().at(-1)
  assert.equal(span.name, 'lock wait')
  assert.equal(span.attributes['quorlock.outcome'], 'contended')
  assert.deepEqual(span.status, { code: 2, message: 'contended' })
  assert.equal(span.attributes['quorlock.holder'], lock.id)
  assert.ok(seconds(span) >= 0.02, String(span.duration))
})

test('each collection of OpenTelemetry calls stats() once', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const { meter, collect } = makeMeter(t)
  observe(t, { redlock, meter })
  const { mock } = t.mock.method(redlock, 'stats')

  for (const count of [1, 2]) {
    await collect()
    assert.equal(mock.callCount(), count)
  }
})

test('the OpenTelemetry gauges and counters reflect the current stats() at each collection', async (t) => {
  const redlock = await connectRedlock(t, 'memory')
  const { meter, metric, points } = makeMeter(t)
  observe(t, { redlock, name: 'stock', meter })
  const at = { redlock: 'stock' }
  const lock = await redlock.acquire(uniqueKey(), 6000)
  await lock.extend()
  assert.deepEqual(await points('quorlock_locks_held'), [[at, 1]])
  assert.deepEqual(await points('quorlock_extensions_total'), [[at, 1]])
  const { dataPointType, isMonotonic } = await metric('quorlock_extensions_total')
  assert.deepEqual([dataPointType, isMonotonic], [DataPointType.SUM, true])
  const [{ name }] = redlock.stats().nodes
  assert.deepEqual(await points('quorlock_node_up'), [[{ ...at, node: name }, 1]])
  const lost = async () => (await points('quorlock_locks_lost_total')).map(([labels, count]) => [labels.reason, count])
  const none = LOST_REASONS.map((reason) => [reason, 0])
  assert.deepEqual(await lost(), none, 'an alert sees no increase in a series that begins with 1')
  await redlock.close({ timeout: 0 })
  assert.deepEqual(Object.fromEntries(await lost()), { ...Object.fromEntries(none), closed: 1 })
  assert.deepEqual(await points('quorlock_locks_held'), [[at, 0]])
})

test('the OpenTelemetry gauge of an election does not stay at 1 when the leader has left', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const { meter, points } = makeMeter(t)
  observe(t, { redlock, meter })

  await redlock.runAsLeader('lock:relay', 30_000, async () => {
    assert.deepEqual(await points('quorlock_leader'), [[{ redlock: 'default', election: 'lock:relay' }, 1]])
  })
  const leaders = (await points('quorlock_leader')).filter(([, value]) => value === 1)
  assert.deepEqual(leaders, [])
})

test('a node that has been replaced does not stay down in OpenTelemetry, and its successor is still watched', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const { meter, points } = makeMeter(t)
  observe(t, { redlock, meter })
  const stats = redlock.stats()
  const collectWith = async (name, state) => {
    t.mock.method(redlock, 'stats', () => ({ ...stats, nodes: [{ name, state, rtt: { p50: 900, p99: 900 } }] }))
    return (await points('quorlock_node_up')).filter(([, value]) => value === 0).map(([{ node }]) => node)
  }

  assert.deepEqual(await collectWith('old', 'down'), ['old'])
  assert.deepEqual(await collectWith('new', 'up'), [])
  assert.deepEqual(await collectWith('new', 'down'), ['new'])

  const slow = (await points('quorlock_node_round_trip_seconds')).filter(([, value]) => value > 0)
  assert.deepEqual([...new Set(slow.map(([{ node }]) => node))], ['new'])
})

test('the nodes of an instance that has been closed are not reported as down', async (t) => {
  const redlock = await connectRedlock(t, 'memory')
  const { meter, points } = makeMeter(t)
  observe(t, { redlock, meter })
  const before = await points('quorlock_node_up')
  assert.equal(before[0][1], 1)

  await redlock.close()
  assert.deepEqual(await points('quorlock_node_up'), before)
})

describe('the OpenTelemetry gauges after stop()', () => {
  const ALARMING = {
    ...{ held: 1, waiting: 1, oldestHeldFor: 400_000, degraded: true, otherNodes: true },
    elections: [{ key: 'lock:relay', isLeader: true, waiting: 0 }],
    nodes: [{ name: 'a', state: 'down', rtt: { p50: 900, p99: 900 } }],
  }
  const GAUGES = SAMPLED_METRICS.filter(({ kind }) => kind !== 'Counter').map(({ name }) => name)

  /** Observes an instance of which every gauge has an alarming value. `readGauges()` lists the values of each. */
  function setUp(t) {
    const redlock = createRedlock(t, 'memory')
    const stats = redlock.stats()
    t.mock.method(redlock, 'stats', () => ({ ...stats, ...ALARMING }))
    const { meter, points } = makeMeter(t)

    async function readGauges() {
      const values = {}
      for (const name of GAUGES) values[name] = [...new Set((await points(name)).map(([, value]) => value))]
      return values
    }
    return { start: () => observe(t, { redlock, meter }), readGauges }
  }

  test('none keeps a value that raises or hides an alert', async (t) => {
    const { start, readGauges } = setUp(t)
    const observation = start()
    await readGauges()
    observation.stop()

    for (const [name, values] of Object.entries(await readGauges())) {
      const harmless = name === 'quorlock_node_up' ? 1 : 0
      assert.deepEqual(
        values.filter((value) => value !== harmless),
        [],
        name,
      )
    }
  })

  test('their final values do not replace those of a new observation with the same name', async (t) => {
    const { start, readGauges } = setUp(t)
    const observation = start()
    const before = await readGauges()

    observation.stop()
    const second = start()
    assert.deepEqual(await readGauges(), before)

    second.stop()
    await readGauges()
    start()
    await new Promise(setImmediate)
    assert.deepEqual(await readGauges(), before)
  })
})

test('OpenTelemetry and prom-client export the same metric names and labels to Prometheus', async (t) => {
  const redlock = await connectRedlock(t, 'memory')
  const { meter, collect } = makeMeter(t)
  observe(t, { redlock, meter })
  const { register } = prom.observe(t, { redlock })
  await redlock.withLock(uniqueKey(), 5000, () => {})
  const seriesOf = (text) => {
    const lines = text.matchAll(/^(quorlock_\w+)\{(.*)\} /gm)
    return new Set(Array.from(lines, ([, name, labels]) => `${name} ${labels.match(/\b(?!otel_)\w+(?==")/g).sort()}`))
  }
  const exported = new PrometheusSerializer().serialize(await collect())
  assert.deepEqual(seriesOf(exported), seriesOf(await register.metrics()))
})

test('an OpenTelemetry instrument that throws causes one warning, and does not fail the lock call', async (t) => {
  const warnings = captureWarnings(t, 'METRICS')
  const redlock = createRedlock(t, 'memory')
  const { meter } = makeMeter(t)
  const createHistogram = () => ({
    record: () => {
      throw new Error('out of order')
    },
  })
  const broken = Object.assign(Object.create(meter), { createHistogram })
  observe(t, { redlock, meter: broken })
  assert.equal(await redlock.withLock('a', 1000, () => 7), 7)
  await waitFor(() => warnings.length > 0)
  assert.deepEqual(warnings, ['a metric could not be recorded: out of order. This is shown once'])
})

test('stop() ends the recording of OpenTelemetry metrics, and the same meter can be used again', async (t) => {
  const redlock = createRedlock(t, 'memory')
  const { meter, points } = makeMeter(t)
  const observation = observe(t, { redlock, meter })
  await redlock.withLock('a', 1000, () => {})
  observation.stop()
  await redlock.withLock('a', 1000, () => {})
  const count = async () => (await points('quorlock_acquire_seconds'))[0][1]
  assert.equal(await count(), 1)
  assert.deepEqual(await points('quorlock_locks_held'), [])
  observe(t, { redlock, meter })
  await redlock.withLock('a', 1000, () => {})
  assert.equal(await count(), 2)
  assert.equal((await points('quorlock_locks_held')).length, 1)
})

test('observeWithOpenTelemetry() throws if `meter` is not an OpenTelemetry Meter', (t) => {
  const refused = { code: 'ERR_INVALID_ARG_TYPE', message: /meter must be a Meter of OpenTelemetry/ }
  for (const meter of [undefined, {}]) {
    assert.throws(() => observeWithOpenTelemetry({ redlock: createRedlock(t, 'memory'), meter }), refused)
  }
})
