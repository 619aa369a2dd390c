// Finds the Redlock of the application that made an object. One process may have several applications, so Nest injects
// its container into each object with @WithLock. The container also has the mocks of a testing module.

import { Inject, Optional } from '@nestjs/common'
import { ModulesContainer } from '@nestjs/core'
import { DEFAULT_TTL_MS } from '../options/options'
import { SUSPICIOUS_TTL_MS, validateInteger, validateTtl } from '../options/validate'
import { DEFAULT_TTL } from '../redlock'
import { isFirstWarning } from '../warnings'
import { RedlockService } from './redlock.service'
import { checkJobs } from './schedule'
import { DEFAULT_NAME, getRedlockToken } from './tokens'

const CONTAINER = Symbol('quorlock.container')

/**
 * The containers of running applications, for objects that a factory or `new` made. The references are weak, since
 * nobody closes an application whose start failed.
 */
export const running = new Set()

/** Applications that have begun to close, and their Redlocks. */
export const closing = new WeakSet()

/** Makes Nest inject its container into objects of this class, in a property that logs and tests do not show. */
export function injectContainer(prototype) {
  if (CONTAINER in prototype) return
  const set = function (value) {
    Object.defineProperty(this, CONTAINER, { value, writable: true, configurable: true })
    checkAtStart(value)
  }
  Object.defineProperty(prototype, CONTAINER, { set, configurable: true })
  // Nest cannot inject the Redlock itself: an application may need this class to make the options of its Redlock.
  Inject(ModulesContainer)(prototype, CONTAINER)
  Optional()(prototype, CONTAINER)
}

const PLANS = Symbol('quorlock.plans')

/** What the locked methods of this class itself need, such as their `ttl` and the name of their Redlock. */
export function plansOf(prototype) {
  if (!Object.hasOwn(prototype, PLANS)) Object.defineProperty(prototype, PLANS, { value: [] })
  return prototype[PLANS]
}

/** All locked methods of an application: their plans, Nest's record of their provider, and the prototype with the method. */
function* methodsIn(container) {
  for (const { providers, controllers } of container.values()) {
    for (const provider of [...providers.values(), ...controllers.values()]) {
      const { metatype: type } = provider
      for (
        let { prototype } = type ?? {};
        prototype && PLANS in prototype;
        prototype = Object.getPrototypeOf(prototype)
      ) {
        for (const plan of plansOf(prototype)) yield { plan, provider, prototype }
      }
    }
  }
}

/** What all locked methods of an application need. */
const plansIn = (container) => [...new Set(Array.from(methodsIn(container), ({ plan }) => plan))]

/** The ttl of a decorator, or else the default of its instance. A test's mock may have none. */
export function ttlOf({ ttl }, redlock) {
  if (ttl !== undefined) return ttl
  const defaultTtl = redlock[DEFAULT_TTL]
  return typeof defaultTtl === 'number' ? defaultTtl : DEFAULT_TTL_MS
}

/** Looks for locked methods that can never run, since a job would show that only at night. */
export function checkTtls(container, name, redlock, warn) {
  const plans = plansIn(container)
    .filter((plan) => plan.name === name)
    .map((plan) => ({ ...plan, ttl: ttlOf(plan, redlock) }))
  for (const { ttl, wait, isTick, needsWholeTtl, where } of plans) {
    validateTtl(ttl, redlock.maxTtl ?? Infinity, `ttl of ${where}`, needsWholeTtl?.()) // a test's mock may have no maxTtl
    if (isTick && wait !== undefined)
      validateInteger(`wait of ${where}`, wait, 0, ttl - 1, { maxName: 'less than ttl' })
  }

  const short = plans.filter(({ ttl }) => ttl < SUSPICIOUS_TTL_MS).map(({ ttl, where }) => `${where} has ${ttl}`)
  if (short.length === 0) return
  isFirstWarning('TTL') // their calls need not repeat it
  warn(`ttl is in milliseconds, and these are below a second: ${short.join(', ')}`)
}

/** Jobs that have had a warning. */
const warned = new Set()

/** After a hot reload, nobody may have closed the old application. Then its old code runs some ticks. */
export function warnOfOldJobs(container, warn) {
  const nameOf = ({ where, key }) => (key ? `${where} (${key})` : where)
  const jobsOf = (one) => plansIn(one).flatMap((plan) => (plan.isTick ? [nameOf(plan)] : []))
  const others = runningContainers().filter((other) => other !== container && !closing.has(other))
  const old = new Set(others.flatMap(jobsOf))
  for (const job of jobsOf(container)) {
    if (!old.has(job) || warned.has(job)) continue
    warned.add(job)
    warn(`two applications in this process have the job ${job}, and each tick runs in one of them. Close the old one`)
  }
}

/** The applications that `Start` checks. */
const checked = new WeakSet()

/**
 * Refuses to start an application if a locked method has no Redlock, or if `@OncePerTick` cannot run a job once for each tick. Nest calls
 * no hook for `compile()`.
 */
class Start {
  #container
  constructor(container) {
    this.#container = container
  }
  onModuleInit() {
    for (const { decorator, name, where, isEnabled } of plansIn(this.#container)) {
      if (isEnabled() && findRedlock(this.#container, name) === undefined) {
        throw new Error(`${decorator} on ${where}: ${noneCalled(name)}`)
      }
    }
    checkJobs([...methodsIn(this.#container)].filter(({ plan }) => plan.isTick && plan.isEnabled()))
  }
}

/** There may be no RedlockModule, so the first object with a locked method brings the check along. */
function checkAtStart(container) {
  if (checked.has(container)) return
  checked.add(container)
  const [module] = container.values()
  module.addProvider({ provide: Start, useValue: new Start(container) })
}

/** The container that Nest has injected, if it made the object. */
export const containerOf = (object) => object?.[CONTAINER]

/** @returns {import('../../index').Redlock<boolean> | string} the reason if there is none */
export function redlockFor(object, name) {
  const [container, another] = object?.[CONTAINER] ? [object[CONTAINER]] : runningContainers()
  if (another) return SEVERAL
  if (container === undefined) return `${noneCalled(name)}. An object of a factory finds it once the application runs`
  return findRedlock(container, name) ?? noneCalled(name)
}

/** An application with several Redlocks is in `running` several times. */
const runningContainers = () => [...new Set([...running].map((weak) => weak.deref()))].filter(Boolean)

/**
 * A test may override the default instance by its token or its class. The token has precedence.
 *
 * @returns {import('../../index').Redlock<boolean> | string | undefined} the reason if there is no instance
 */
function findRedlock(container, name) {
  const tokens = name === DEFAULT_NAME ? [getRedlockToken(name), RedlockService] : [getRedlockToken(name)]
  let reason
  for (const token of tokens) {
    for (const { providers } of container.values()) {
      const provider = providers.get(token)
      if (provider?.instance) return provider.instance
      if (provider !== undefined) reason = NOT_SHARED
    }
  }
  return reason
}

const SEVERAL =
  'several applications run in this process, and Nest did not make this object, so its application is unknown. ' +
  'Let Nest make it, or inject RedlockService and call withLock()'

const NOT_SHARED =
  'its Redlock does not exist yet, or each request has its own. Inject RedlockService and call withLock()'

function noneCalled(name) {
  const isDefault = name === DEFAULT_NAME
  const options = isDefault ? '{ nodes }' : `{ name: '${name}', nodes }`
  const token = isDefault ? 'RedlockService' : `getRedlockToken('${name}')`
  return (
    `found no Redlock with the name ${JSON.stringify(name)}. ` +
    `In an application, import RedlockModule.forRoot(${options}). ` +
    `In a unit test, switch the locks off with \`WithLock.enabled = false\`, or provide a mock of ${token}`
  )
}
