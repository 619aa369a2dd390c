// Turns messages of the diagnostics channels into figures. A recorder gives them their names and keeps them. Also
// checks the options that both kinds of metrics have.

import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { invalidArgType } from '../errors/arguments'
import { LOST_REASONS } from '../errors/classes'
import { validateFunction, validateKnownOptions, validateObject } from '../options/validate'
import { unwrapProxy } from '../proxy'
import { getErrorMessage, warn } from '../warnings'

export const MS_PER_S = 1000

/** Alerts ask for these outcomes. Without a class of keys, their series can exist before the first event. */
export const WITHOUT_CLASS = ['foreign', 'unavailable']

export class Observation {
  #redlock
  #name
  #classOf
  #recorder
  #isOn = false
  #hasWarned = false
  #subscriptions

  constructor({ redlock, name, keyClass }, recorder) {
    this.#redlock = unwrapProxy(redlock)
    this.#name = name
    this.#classOf = keyClass && classesOf(keyClass)
    this.#recorder = recorder
    this.#subscriptions = {
      'quorlock:acquire': this.#guarded((labels, message) => this.#acquired(labels, message)),
      'quorlock:release': this.#guarded((labels, message) => this.#released(labels, message)),
      'quorlock:lost': this.#guarded((_, { reason }) => recorder.lost({ redlock: name, reason }, 1)),
    }
  }

  start() {
    // A series that starts with its first event shows no increase for that event.
    for (const reason of LOST_REASONS) this.#recorder.lost({ redlock: this.#name, reason }, 0)
    for (const [name, subscriber] of Object.entries(this.#subscriptions)) subscribe(name, subscriber)
    this.#isOn = true
  }

  /** @returns {boolean} whether it was started */
  stop() {
    const wasOn = this.#isOn
    this.#isOn = false
    for (const [name, subscriber] of Object.entries(this.#subscriptions)) unsubscribe(name, subscriber)
    return wasOn
  }

  #acquired(all, message) {
    const { outcome, waited, degraded } = message
    const labels = WITHOUT_CLASS.includes(outcome) ? { redlock: this.#name } : all
    this.#recorder.acquired({ ...labels, outcome: degraded ? 'degraded' : outcome }, waited / MS_PER_S, message)
  }

  #released(labels, { outcome, held }) {
    if (held !== undefined) this.#recorder.released({ ...labels, outcome }, held / MS_PER_S)
  }

  /** An error of a subscriber would end the process. */
  #guarded(record) {
    return (message) => {
      if (message.redlock !== this.#redlock) return
      try {
        record({ redlock: this.#name, ...(this.#classOf && { key_class: this.#classOf(message.key) }) }, message)
      } catch (error) {
        if (this.#hasWarned) return
        this.#hasWarned = true
        warn('METRICS', `a metric could not be recorded: ${getErrorMessage(error)}. This is shown once`, error)
      }
    }
  }
}

const MAX_CLASSES = 100

/** Stands for a class that cannot be used. */
const OTHER = 'other'

/**
 * Keys never become labels: each value of a label is a series that is kept for ever. So the number of classes has a limit.
 * The warning does not show the key: the user keeps keys out of metrics, so they stay out of logs, too.
 */
function classesOf(keyClass) {
  const known = new Set()
  let hasWarned = false
  return (key) => {
    const given = keyClass(key)
    if (known.has(given)) return given
    if (typeof given === 'string' && given !== '' && known.size < MAX_CLASSES) {
      known.add(given)
      return given
    }
    const wanted = `keyClass must return a string, and no more than ${MAX_CLASSES} different ones`
    if (!hasWarned) warn('KEY_CLASS', `${wanted}. Other results count as "${OTHER}". This is shown once`)
    hasWarned = true
    return OTHER
  }
}

/** The options that both kinds of metrics have. */
const COMMON_NAMES = ['redlock', 'name', 'keyClass']

/**
 * Accepts every object with `stats()` as a Redlock: it may come from another copy of this package, or be a stand-in of a
 * test.
 */
export function parseCommon(options, names) {
  validateKnownOptions('options', validateObject('options', options), [...COMMON_NAMES, ...names])
  const { redlock, name = 'default', keyClass } = options
  if (typeof redlock?.stats !== 'function') throw invalidArgType('redlock', 'be a Redlock', redlock)
  if (typeof name !== 'string' || name === '') throw invalidArgType('name', 'be a string, and not empty', name)
  if (keyClass !== undefined) validateFunction('keyClass', keyClass)
  return { redlock, name, keyClass }
}

/**
 * An instance that is observed twice in one place would count each event twice. Two instances with one name would count
 * as one.
 *
 * @param {Map<object, string>} present instances that are observed there, with their names
 */
export function refuseTwice(present, { redlock, name }, where) {
  if (present.has(redlock))
    throw alreadyObserved(`"${present.get(redlock)}" is observed in this ${where}; stop() that first`)
  if ([...present.values()].includes(name))
    throw alreadyObserved(`this ${where} has another instance called "${name}"; give this one another name`)
}

export function alreadyObserved(why) {
  return Object.assign(new Error(`observed already: ${why}`), { code: 'ERR_QUORLOCK_OBSERVED' })
}
