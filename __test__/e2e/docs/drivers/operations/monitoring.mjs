import assert from 'node:assert/strict'

export default {
  'app.module.ts': async ({ AppModule }, { startApp, require }) => {
    const app = await startApp(AppModule, { listen: true })
    const redlock = app.get(require('quorlock/nestjs').RedlockService)
    for (const key of ['lock:order:42', 'lock:report', 'inventory_lock:sku-1', 'lock:sku-2'])
      await redlock.withLock(key, 5000, () => {})

    const text = await (await fetch(`${await app.getUrl()}/metrics`)).text()
    assert.match(text, /^quorlock_acquire_seconds_count\{.*key_class="order".*\} 1$/m)
    assert.match(text, /key_class="report"/)
    assert.doesNotMatch(text, /lock:order|sku/)
  },

  'telemetry.module.ts': async ({ TelemetryModule }, { startApp, require, load }) => {
    // A tracer, unlike a meter, also works if the SDK starts after it was created, through the same copy of the API.
    const { TracerProvider, InMemorySpanExporter, SimpleSpanProcessor } = require('@opentelemetry/sdk-trace')
    const exporter = new InMemorySpanExporter()
    const provider = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter })] })
    const { trace } = await load(require.resolve('@opentelemetry/api').replace(/cjs$/, 'mjs'))
    trace.setGlobalTracerProvider(provider)

    const redlock = (await startApp(TelemetryModule)).get(require('quorlock/nestjs').RedlockService)
    const lock = await redlock.acquire('lock:order:42', 30_000)
    await assert.rejects(redlock.acquire('lock:order:42', 5000, { wait: 100 }), { code: 'ERR_LOCK_CONTENDED' })
    await lock.release()

    await provider.forceFlush()
    const { name, attributes } = exporter.getFinishedSpans().at(-1)
    assert.deepEqual([name, attributes['quorlock.outcome']], ['lock wait', 'contended'])
    assert.doesNotMatch(await require('prom-client').register.metrics(), /quorlock_/)
  },
}
