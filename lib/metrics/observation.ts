// The part of an observation that prom.ts and otel.ts share. `ChannelObserver` turns the messages on the diagnostics
// channels into labels and values, and passes them to a `Recorder`, which each of the two files implements for its
// library. The options that both have in common are validated here, too.

import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { invalidArgType } from '../errors/arguments'
import { LOST_REASONS } from '../errors/lost-reasons'
import { validateFunction, validateKnownOptions, validateObject } from '../errors/validate'
import type { AcquireMessage, DiagnosticsMessages, LostMessage, ReleaseMessage } from '../events/types'
import type { Redlock } from '../redlock'
import { unwrapProxy } from '../runtime/control'
import { getErrorMessage, warn } from '../runtime/warnings'
import type { LockKey, Stats } from '../types'
import { type Labels, MS_PER_SECOND } from './definitions'
import type { ObserveOptions } from './types'

/** Evaluates to `Real`, and fails to compile unless `Real` satisfies the structural type in our public signatures. */
export type Satisfying<Real extends Structural, Structural> = Real

/** Writes the recorded metrics to a metrics library. */
export interface Recorder {
  recordAcquire(labels: Labels, waitedSeconds: number, message: AcquireMessage): void
  recordRelease(labels: Labels, heldSeconds: number): void
  recordLoss(labels: Labels, count: number): void
}

/** The validated `ObserveOptions`. */
export interface CommonOptions {
  readonly redlock: Redlock<boolean>
  readonly name: string
  readonly keyClass: KeyClassifier | undefined
}

/** The instances that are observed in one registry or meter, with their names. */
export type ObservedInstances = Map<Redlock<boolean>, string>

/** The statistics of an observed instance, with its name. */
export interface Snapshot {
  readonly name: string
  readonly stats: Stats
}

/** The values of the label `outcome` of the acquire histogram. */
export type AcquireOutcome = AcquireMessage['outcome'] | 'degraded'

type KeyClassifier = (key: LockKey) => string

type LockChannel = 'quorlock:acquire' | 'quorlock:release' | 'quorlock:lost'

/**
 * The outcomes that the alerts query. They have no label `key_class`, so that their series can be created before the
 * first event, when the classes are not known yet.
 */
export const UNCLASSIFIED_OUTCOMES: readonly AcquireOutcome[] = ['foreign', 'unavailable']

const COMMON_OPTION_NAMES = ['redlock', 'name', 'keyClass']

const MAX_KEY_CLASSES = 100

/** Replaces a key class that is invalid or exceeds the limit. */
const OTHER_KEY_CLASS = 'other'

/** Subscribes to the diagnostics channels, and records the messages about one instance. */
export class ChannelObserver {
  readonly #redlock: Redlock<boolean>
  readonly #name: string
  readonly #classifyKey: KeyClassifier | undefined
  readonly #recorder: Recorder
  readonly #subscribers = new Map<LockChannel, (message: unknown) => void>()
  #isRunning = false
  #hasWarned = false

  constructor({ redlock, name, keyClass }: CommonOptions, recorder: Recorder) {
    this.#redlock = unwrapProxy(redlock)
    this.#name = name
    this.#classifyKey = keyClass && limitKeyClasses(keyClass)
    this.#recorder = recorder

    this.#addSubscriber('quorlock:acquire', (message, labels) => this.#recordAcquire(message, labels))
    this.#addSubscriber('quorlock:release', (message, labels) => this.#recordRelease(message, labels))
    this.#addSubscriber('quorlock:lost', (message) => this.#recordLoss(message))
  }

  start(): void {
    // Start the counters at zero, because a series that begins with its first event shows no increase for that event.
    for (const reason of LOST_REASONS) this.#recorder.recordLoss({ redlock: this.#name, reason }, 0)

    for (const [channel, subscriber] of this.#subscribers) subscribe(channel, subscriber)
    this.#isRunning = true
  }

  /** Returns whether the observer was running. */
  stop(): boolean {
    const wasRunning = this.#isRunning
    this.#isRunning = false

    for (const [channel, subscriber] of this.#subscribers) unsubscribe(channel, subscriber)
    return wasRunning
  }

  #addSubscriber<Channel extends LockChannel>(
    channel: Channel,
    record: (message: DiagnosticsMessages[Channel], labels: Labels) => void,
  ): void {
    this.#subscribers.set(channel, (published) => {
      const message = published as DiagnosticsMessages[Channel]
      if (message.redlock !== this.#redlock) return

      // Node.js treats an error in a subscriber as an uncaught exception, which would end the process.
      try {
        record(message, this.#createLabels(message.key))
      } catch (error) {
        if (this.#hasWarned) return
        this.#hasWarned = true
        warn('METRICS', `a metric could not be recorded: ${getErrorMessage(error)}. This is shown once`, error)
      }
    })
  }

  #createLabels(key: LockKey): Labels {
    if (this.#classifyKey === undefined) return { redlock: this.#name }
    return { redlock: this.#name, key_class: this.#classifyKey(key) }
  }

  #recordAcquire(message: AcquireMessage, labelsWithClass: Labels): void {
    const labels = UNCLASSIFIED_OUTCOMES.includes(message.outcome) ? { redlock: this.#name } : labelsWithClass
    const outcome: AcquireOutcome = message.degraded ? 'degraded' : message.outcome

    this.#recorder.recordAcquire({ ...labels, outcome }, message.waited / MS_PER_SECOND, message)
  }

  #recordRelease({ outcome, heldFor }: ReleaseMessage, labels: Labels): void {
    // The duration is unknown if the channel had no subscriber when the lock was granted.
    if (heldFor !== undefined) this.#recorder.recordRelease({ ...labels, outcome }, heldFor / MS_PER_SECOND)
  }

  #recordLoss({ reason }: LostMessage): void {
    this.#recorder.recordLoss({ redlock: this.#name, reason }, 1)
  }
}

/**
 * Wraps the user's `keyClass` to limit the cardinality of its label. Every value of a label creates a series that is
 * kept for ever, which is also why the keys of locks do not become labels.
 *
 * The warning does not show the key, because a user who keeps keys out of metrics would not want them in logs either.
 */
function limitKeyClasses(keyClass: KeyClassifier): KeyClassifier {
  const knownClasses = new Set<string>()
  let hasWarned = false

  return (key) => {
    const result = keyClass(key)
    if (knownClasses.has(result)) return result

    if (typeof result === 'string' && result !== '' && knownClasses.size < MAX_KEY_CLASSES) {
      knownClasses.add(result)
      return result
    }

    if (!hasWarned) {
      const rule = `keyClass must return a string, and no more than ${MAX_KEY_CLASSES} different ones`
      warn('KEY_CLASS', `${rule}. Other results count as "${OTHER_KEY_CLASS}". This is shown once`)
      hasWarned = true
    }
    return OTHER_KEY_CLASS
  }
}

/**
 * Validates the options that both libraries have in common, and rejects any others that are not in `extraNames`.
 *
 * Any object with a `stats()` method passes as a Redlock, since it may come from another copy of this package or be a
 * test's mock.
 */
export function parseCommonOptions<Options extends ObserveOptions>(
  options: Options,
  extraNames: readonly (keyof Options & string)[],
): CommonOptions {
  validateObject('options', options)
  validateKnownOptions('options', options, [...COMMON_OPTION_NAMES, ...extraNames])

  const { redlock, name = 'default', keyClass }: ObserveOptions = options
  if (typeof redlock?.stats !== 'function') throw invalidArgType('redlock', 'be a Redlock', redlock)
  if (typeof name !== 'string' || name === '') throw invalidArgType('name', 'be a non-empty string', name)
  if (keyClass !== undefined) validateFunction('keyClass', keyClass)

  return { redlock, name, keyClass }
}

/**
 * Throws if the registry or meter already has this instance, whose events would then count twice, or another instance
 * with this name, whose series would be merged with ours.
 */
export function assertNotObserved(
  instances: ObservedInstances,
  { redlock, name }: CommonOptions,
  target: 'registry' | 'meter',
): void {
  if (instances.has(redlock)) {
    throw alreadyObservedError(
      `"${instances.get(redlock)}" is already observed in this ${target}. Call stop() on that observation first`,
    )
  }
  if ([...instances.values()].includes(name)) {
    throw alreadyObservedError(`this ${target} has another instance called "${name}". Give this one a different name`)
  }
}

/** This takes longer the more locks are held, so all metrics of a collection share the result. */
export function takeSnapshots(instances: ObservedInstances): Snapshot[] {
  return [...instances].map(([redlock, name]) => ({ name, stats: redlock.stats() }))
}

export function alreadyObservedError(reason: string): Error {
  return Object.assign(new Error(reason), { code: 'ERR_QUORLOCK_OBSERVED' })
}
