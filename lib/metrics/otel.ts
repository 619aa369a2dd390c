// observeWithOpenTelemetry: gives figures to instruments of the user's meter, and waits to the user's tracer. Does not load
// OpenTelemetry.

import { invalidArgType } from '../errors/arguments'
import { BUCKETS, recorded, recorderInto, sampled } from './definitions'
import { Observation, parseCommon, refuseTwice } from './observation'

/** Calls that waited for a shorter time get no span, in ms. */
const SHORT_WAIT = 5

/** The outcomes that the caller has not asked for, unlike a skipped or an aborted call. */
const FAILURES = ['contended', 'foreign', 'unavailable', 'closed']
/** `SpanStatusCode.ERROR` */
const STATUS_ERROR = 2

/** Meter -> the instances that are observed there, with their names. */
const observed = new WeakMap()

/** @returns {{ stop(): void }} */
export function observeWithOpenTelemetry(options) {
  const common = parseCommon(options, ['meter', 'tracer'])
  const { redlock, name } = common
  const { meter, tracer } = options
  if (typeof meter?.createHistogram !== 'function')
    throw invalidArgType('meter', 'be a Meter of OpenTelemetry, like metrics.getMeter(name)', meter)
  if (tracer !== undefined && typeof tracer?.startSpan !== 'function') {
    throw invalidArgType('tracer', 'be a Tracer of OpenTelemetry, like trace.getTracer(name)', tracer)
  }
  const present = observed.get(meter) ?? new Map()
  refuseTwice(present, common, 'meter')

  // A meter may throw here. Then no observation must be left.
  const recorder = recorderInto(adder(meter))
  const observation = new Observation(common, tracer === undefined ? recorder : withSpans(recorder, tracer))
  const stopSampling = sample(meter, common)
  observed.set(meter, present)
  present.set(redlock, name)
  observation.start()
  return {
    stop() {
      if (!observation.stop()) return
      stopSampling()
      present.delete(redlock)
    },
  }
}

/** Makes a span for each call that waited. Its parent is the span of the caller. */
const withSpans = (recorder, tracer) => ({
  ...recorder,
  acquired(labels, seconds, message) {
    recorder.acquired(labels, seconds, message)
    const { waited, attempts = 0, holder, outcome } = message
    if (waited <= SHORT_WAIT) return
    const attributes = { 'quorlock.attempts': attempts }
    for (const [name, value] of Object.entries(labels)) attributes[`quorlock.${name}`] = value
    if (holder !== undefined) attributes['quorlock.holder'] = holder
    const end = Date.now()
    const span = tracer.startSpan('lock wait', { startTime: end - waited, attributes })
    if (FAILURES.includes(outcome)) span.setStatus({ code: STATUS_ERROR, message: outcome })
    span.end(end)
  },
})

function adder(meter) {
  const add = {}
  for (const [key, { name, kind, unit, help }] of Object.entries(recorded)) {
    if (kind === 'Histogram') {
      const advice = { explicitBucketBoundaries: BUCKETS }
      const histogram = meter.createHistogram(name, { unit, description: help, advice })
      add[key] = (labels, value) => histogram.record(value, labels)
    } else {
      const counter = meter.createCounter(name, { unit, description: help })
      add[key] = (labels, value) => counter.add(value, labels)
    }
  }
  return (key, labels, value) => add[key](labels, value)
}

/** Reads `stats()` once in a collection. */
function sample(meter, { redlock, name }) {
  const instruments = sampled.map(({ name, kind, unit, help }) =>
    meter[`createObservable${kind}`](name, { unit, description: help }),
  )
  const callback = (result) => {
    const stats = redlock.stats()
    sampled.forEach(({ values }, i) => {
      for (const [labels, value] of values(stats)) {
        result.observe(instruments[i], value, { redlock: name, ...labels })
      }
    })
  }
  meter.addBatchObservableCallback(callback, instruments)
  return () => meter.removeBatchObservableCallback(callback, instruments)
}
