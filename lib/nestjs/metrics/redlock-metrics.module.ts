// Ties an observation from `quorlock/metrics` to the life cycle of a Nest application. This file does not need to load
// Nest, because a dynamic module is a plain object and life-cycle hooks are plain methods.

import type { FactoryProvider, OnApplicationShutdown, OnModuleInit } from '@nestjs/common'
import { invalidArgType } from '../../errors/arguments'
import { validateKnownOptions, validateObject } from '../../errors/validate'
import { observeWithOpenTelemetry } from '../../metrics/otel'
import { observeWithProm } from '../../metrics/prom'
import type {
  MetricsMeter,
  Observation,
  ObserveOptions,
  PromClient,
  PromRegistry,
  WaitTracer,
} from '../../metrics/types'
import type { Redlock } from '../../redlock'
import { type MetricsObserver, sharedState } from '../shared-state'
import { DEFAULT_NAME, getRedlockToken } from '../tokens'

// The types of prom-client and OpenTelemetry are structural here, since a user may have only one of them installed.

/** The options of {@link RedlockMetricsModule.forRoot}. */
export interface RedlockMetricsOptions extends Pick<ObserveOptions, 'keyClass'> {
  /**
   * The name of the instance in `RedlockModule`. It is also the value of the label `redlock`.
   *
   * @default 'default'
   */
  name?: string | undefined

  /**
   * The modules that export the instance. You do not need them if `RedlockModule` is global.
   *
   * @default []
   */
  imports?: readonly unknown[] | undefined

  /**
   * The exports of `prom-client` or `@prometheus-io/client`.
   *
   * @default the one that is installed. With both, pass this or `register`.
   */
  client?: PromClient | undefined

  /**
   * The registry of prom-client in which to register the metrics.
   *
   * @default the global registry
   */
  register?: PromRegistry | undefined

  /**
   * A meter of OpenTelemetry, which then receives the metrics instead of prom-client.
   *
   * @default undefined
   */
  meter?: MetricsMeter | undefined

  /**
   * A tracer of OpenTelemetry, which adds a span named `lock wait` to each call that waited longer than 5 ms. It
   * requires a `meter`.
   *
   * @default no spans
   */
  tracer?: WaitTracer | undefined
}

const OPTION_NAMES: readonly (keyof RedlockMetricsOptions)[] = [
  'name',
  'imports',
  'client',
  'register',
  'meter',
  'tracer',
  'keyClass',
]

/**
 * Reports the metrics of an instance to prom-client or OpenTelemetry, from the module's initialisation until the
 * application shuts down. Import it once for each instance.
 *
 * The application fails to start if the instance does not exist (`ERR_QUORLOCK_NOT_PROVIDED`), or if `observeWithProm`
 * or `observeWithOpenTelemetry` throws. If several applications observe instances with the same name in the same
 * registry or meter, only the one that started last records metrics.
 *
 * @example
 * Add this to the `imports` of your `AppModule`, beside `RedlockModule`:
 * ```ts
 * RedlockMetricsModule.forRoot({ keyClass: (key) => (String(key).startsWith('lock:order:') ? 'order' : 'other') })
 * ```
 */
// biome-ignore lint/complexity/noStaticOnlyClass: Nest identifies a module by its class
export class RedlockMetricsModule {
  /**
   * Creates the dynamic module that observes one instance. The result is assignable to Nest's `DynamicModule`.
   *
   * @throws {TypeError | RangeError} if an option is invalid
   *
   * @example
   * ```ts
   * RedlockMetricsModule.forRoot({ name: 'orders', meter: metrics.getMeter('orders') })
   * ```
   */
  static forRoot(options?: RedlockMetricsOptions): {
    module: typeof RedlockMetricsModule
    imports: never[]
    providers: { provide: string; useFactory: (...args: unknown[]) => unknown }[]
  }
  static forRoot(options: RedlockMetricsOptions = {}): {
    module: typeof RedlockMetricsModule
    imports: unknown[]
    providers: FactoryProvider<unknown>[]
  } {
    validateObject('options', options)
    validateKnownOptions('options', options, OPTION_NAMES)

    const { name = DEFAULT_NAME, imports = [] } = options
    if (typeof name !== 'string' || name === '') throw invalidArgType('name', 'be the name of a Redlock instance', name)
    if (options.tracer !== undefined && options.meter === undefined) {
      throw invalidArgType('meter', 'be a Meter of OpenTelemetry if there is a tracer', options.meter)
    }

    return {
      module: RedlockMetricsModule,
      imports: [...imports],
      providers: [
        {
          provide: `RedlockMetrics_${name}`,
          // The dependency is optional so that a missing instance causes our own error, which says what to do.
          inject: [{ token: getRedlockToken(name), optional: true }],
          useFactory: (redlock?: Redlock<boolean> | null) => new RedlockMetrics(name, redlock, options),
        },
      ],
    }
  }
}

/** The provider that observes one instance while its application runs. */
class RedlockMetrics implements MetricsObserver, OnModuleInit, OnApplicationShutdown {
  readonly name: string
  readonly redlock: Redlock<boolean>
  readonly target: readonly (object | undefined)[]
  readonly #options: RedlockMetricsOptions
  #observation: Observation | null = null

  constructor(name: string, redlock: Redlock<boolean> | null | undefined, options: RedlockMetricsOptions) {
    if (redlock === undefined || redlock === null) throw notProvidedError(name)

    this.name = name
    this.redlock = redlock
    this.target = [options.client, options.register, options.meter]
    this.#options = options
  }

  onModuleInit(): void {
    for (const other of sharedState.metricsObservers) {
      if (shouldReplace(this, other)) other.onApplicationShutdown()
    }
    sharedState.metricsObservers.add(this)

    const { redlock, name } = this
    const { client, register, meter, tracer, keyClass } = this.#options
    if (meter === undefined) this.#observation = observeWithProm({ redlock, name, keyClass, client, register })
    else this.#observation = observeWithOpenTelemetry({ redlock, name, keyClass, meter, tracer })
  }

  onApplicationShutdown(): void {
    sharedState.metricsObservers.delete(this)
    this.#observation?.stop()
  }
}

/**
 * Whether `previous` belongs to another application and writes the same series as `next`. Two observers of the same
 * instance never replace each other: sharing a registry or meter is then a mistake, which the observation reports.
 */
function shouldReplace(next: MetricsObserver, previous: MetricsObserver): boolean {
  if (previous.redlock === next.redlock || previous.name !== next.name) return false
  return previous.target.every((option, index) => option === next.target[index])
}

function notProvidedError(name: string): Error {
  const message =
    `RedlockMetricsModule found no Redlock instance called "${name}": import RedlockModule.forRoot() with that name, ` +
    'or give the module that exports it in imports'
  return Object.assign(new Error(message), { code: 'ERR_QUORLOCK_NOT_PROVIDED' })
}
