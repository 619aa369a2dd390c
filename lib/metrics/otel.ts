// Reports the metrics to the user's OpenTelemetry meter, and long waits to the user's tracer. Everything goes through
// those two objects, so OpenTelemetry itself is never loaded.

import type * as otel from '@opentelemetry/api'
import { invalidArgType } from '../errors/arguments'
import type { AcquireMessage } from '../events/types'
import { BUCKETS_SECONDS, type Labels, RECORDED_METRICS, type RecordedMetric } from './definitions'
import { assertNotObserved, ChannelObserver, parseCommonOptions, type Recorder, type Satisfying } from './observation'
import { Sampler } from './otel-sampler'
import type { MetricsMeter, Observation, OpenTelemetryOptions, WaitTracer } from './types'

type Meter = Satisfying<otel.Meter, MetricsMeter>
type Tracer = Satisfying<otel.Tracer, WaitTracer>

/** Only calls that waited for longer than this get a span. */
const SPAN_THRESHOLD_MS = 5

/**
 * The outcomes that mark a span as failed. A skipped or aborted call is not among them, since the caller chose that.
 */
const FAILED_OUTCOMES: readonly AcquireMessage['outcome'][] = ['contended', 'foreign', 'unavailable', 'lost', 'closed']

const SPAN_STATUS_ERROR: otel.SpanStatusCode.ERROR = 2

const samplersByMeter = new WeakMap<Meter, Sampler>()

/**
 * Creates OpenTelemetry instruments for an instance, and keeps them up to date until you call `stop()`.
 * docs/reference/metrics.md lists the metrics.
 *
 * An error while recording does not affect your locks. The first one causes a process warning (`QUORLOCK_METRICS`).
 *
 * @throws {TypeError} if an option is invalid
 * @throws {Error} with the code `ERR_QUORLOCK_OBSERVED` if the meter already observes this instance, or another one
 * with the same name
 *
 * @example
 * ```ts
 * import { metrics, trace } from '@opentelemetry/api'
 *
 * const observation = observeWithOpenTelemetry({
 *   redlock,
 *   meter: metrics.getMeter('orders'),
 *   tracer: trace.getTracer('orders'),
 * })
 * ```
 */
export function observeWithOpenTelemetry(options: OpenTelemetryOptions): Observation {
  const common = parseCommonOptions(options, ['meter', 'tracer'])
  const { redlock, name } = common
  const meter = validateMeter(options.meter)
  const tracer = validateTracer(options.tracer)

  // The meter may throw while it creates the instruments. Do that first, so that a failure leaves no observation
  // behind.
  const sampler = samplersByMeter.get(meter) ?? new Sampler(meter)
  assertNotObserved(sampler.instances, common, 'meter')
  const observer = new ChannelObserver(common, createRecorder(meter, tracer))
  sampler.attach()

  samplersByMeter.set(meter, sampler)
  sampler.instances.set(redlock, name)
  observer.start()

  return {
    stop() {
      if (!observer.stop()) return

      sampler.instances.delete(redlock)
      sampler.detachIfDone()
    },
  }
}

function validateMeter(meter: MetricsMeter): Meter {
  if (typeof meter?.createHistogram !== 'function') {
    throw invalidArgType('meter', 'be a Meter of OpenTelemetry, like metrics.getMeter(name)', meter)
  }
  return meter as Meter
}

function validateTracer(tracer: WaitTracer | undefined): Tracer | undefined {
  if (tracer !== undefined && typeof tracer?.startSpan !== 'function') {
    throw invalidArgType('tracer', 'be a Tracer of OpenTelemetry, like trace.getTracer(name)', tracer)
  }
  return tracer as Tracer | undefined
}

function createRecorder(meter: Meter, tracer: Tracer | undefined): Recorder {
  const acquire = createHistogram(meter, RECORDED_METRICS.acquire)
  const hold = createHistogram(meter, RECORDED_METRICS.hold)
  const lost = createCounter(meter, RECORDED_METRICS.lost)

  return {
    recordAcquire(labels, waitedSeconds, message) {
      acquire.record(waitedSeconds, labels)
      if (tracer !== undefined) traceWait(tracer, labels, message)
    },
    recordRelease: (labels, heldSeconds) => hold.record(heldSeconds, labels),
    recordLoss: (labels, count) => lost.add(count, labels),
  }
}

function createHistogram(meter: Meter, { name, unit, help }: RecordedMetric<'Histogram'>): otel.Histogram {
  return meter.createHistogram(name, { unit, description: help, advice: { explicitBucketBoundaries: BUCKETS_SECONDS } })
}

function createCounter(meter: Meter, { name, unit, help }: RecordedMetric<'Counter'>): otel.Counter {
  return meter.createCounter(name, { unit, description: help })
}

/**
 * Creates a backdated span for a wait that has just ended. The message is published in the caller's async context, so
 * the caller's span becomes the parent.
 */
function traceWait(tracer: Tracer, labels: Labels, message: AcquireMessage): void {
  const { waited, attempts = 0, holder, outcome } = message
  if (waited <= SPAN_THRESHOLD_MS) return

  const attributes: otel.Attributes = { 'quorlock.attempts': attempts }
  for (const [name, value] of Object.entries(labels)) attributes[`quorlock.${name}`] = value
  if (holder !== undefined) attributes['quorlock.holder'] = holder

  const endTime = Date.now()
  const span = tracer.startSpan('lock wait', { startTime: endTime - waited, attributes })
  if (FAILED_OUTCOMES.includes(outcome)) span.setStatus({ code: SPAN_STATUS_ERROR, message: outcome })
  span.end(endTime)
}
