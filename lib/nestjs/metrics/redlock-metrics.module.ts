// RedlockMetricsModule observes one Redlock while its application runs. This file loads nothing of Nest: a dynamic
// module is a plain object, and life-cycle hooks are plain methods.

import { invalidArgType } from '../../errors/arguments'
import { observeWithOpenTelemetry } from '../../metrics/otel'
import { observeWithProm } from '../../metrics/prom'
import { validateKnownOptions, validateObject } from '../../options/validate'
import { DEFAULT_NAME, getRedlockToken } from '../tokens'

const NAMES = ['name', 'imports', 'client', 'register', 'meter', 'tracer', 'keyClass']

// biome-ignore lint/complexity/noStaticOnlyClass: Nest knows a module by its class
export class RedlockMetricsModule {
  static forRoot(options = {}) {
    validateKnownOptions('options', validateObject('options', options), NAMES)
    const { name = DEFAULT_NAME, imports = [] } = options
    if (typeof name !== 'string' || name === '') throw invalidArgType('name', 'be the name of a Redlock instance', name)
    if (options.tracer !== undefined && options.meter === undefined)
      throw invalidArgType('meter', 'be a Meter of OpenTelemetry if there is a tracer', options.meter)
    return {
      module: RedlockMetricsModule,
      imports: [...imports],
      providers: [
        {
          provide: `RedlockMetrics_${name}`,
          inject: [{ token: getRedlockToken(name), optional: true }],
          useFactory: (redlock) => new RedlockMetrics(name, redlock, options),
        },
      ],
    }
  }
}

const PLACE = ['client', 'register', 'meter']

/** Observes one Redlock from the start of its application to its end. */
class RedlockMetrics {
  #options
  #observation = null

  constructor(name, redlock, options) {
    if (redlock === undefined || redlock === null) throw notProvided(name)
    this.name = name
    this.redlock = redlock
    this.place = PLACE.map((part) => options[part])
    this.#options = options
  }

  onModuleInit() {
    for (const other of observers) if (areInOnePlace(other, this)) other.onApplicationShutdown()
    observers.add(this)
    const { redlock, name } = this
    const { client, register, meter, tracer, keyClass } = this.#options
    this.#observation =
      meter === undefined
        ? observeWithProm({ redlock, name, keyClass, client, register })
        : observeWithOpenTelemetry({ redlock, name, keyClass, meter, tracer })
  }

  onApplicationShutdown() {
    observers.delete(this)
    this.#observation?.stop()
  }
}

function notProvided(name) {
  const text =
    `RedlockMetricsModule found no Redlock instance called "${name}": import RedlockModule.forRoot() with that name, ` +
    'or give the module that exports it in imports'
  return Object.assign(new Error(text), { code: 'ERR_QUORLOCK_NOT_PROVIDED' })
}

/**
 * The running `RedlockMetrics`. After a failed start, or before a hot reload ends the old application, the next application
 * takes their place. A hot reload may load this package again, so all copies in a process share the set.
 */
const OBSERVERS = Symbol.for('quorlock.nestjs.observers')

if (globalThis[OBSERVERS] === undefined) Object.defineProperty(globalThis, OBSERVERS, { value: new Set() })

/** @type {Set<RedlockMetrics>} */
const observers = globalThis[OBSERVERS]

/** Within one application, the same place is a mistake, which the observation reports. */
function areInOnePlace(one, another) {
  if (one.redlock === another.redlock || one.name !== another.name) return false
  return one.place.every((part, i) => part === another.place[i])
}
