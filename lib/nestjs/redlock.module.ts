// RedlockModule makes Nest create one named Redlock, and close it with the application. Each registration has three
// providers: the validated options, the instance, and a Lifecycle that receives Nest's hooks. Their tokens depend on
// the option `name`, which Nest's ConfigurableModuleBuilder cannot express, so this file builds the dynamic module by
// hand.

import { randomUUID } from 'node:crypto'
import * as nest from '@nestjs/common'
import {
  type DynamicModule,
  type LoggerService,
  Module,
  type OnApplicationBootstrap,
  type OnApplicationShutdown,
  type OnModuleInit,
  type Provider,
} from '@nestjs/common'
import { ApplicationConfig, ModulesContainer } from '@nestjs/core'
import { DEFAULT_CLOSE_TIMEOUT_MS } from '../engine-client/closer'
import { invalidArgType, invalidArgValue } from '../errors/arguments'
import {
  MAX_MS,
  validateBoolean,
  validateFunction,
  validateInteger,
  validateKnownOptions,
  validateObject,
} from '../errors/validate'
import { FallbackLock } from '../fallback/fallback-lock'
import { allowedOptions } from '../options/table'
import type { Redlock } from '../redlock'
import { getControl } from '../runtime/control'
import { getErrorMessage } from '../runtime/warnings'
import type { RedlockOptions } from '../types'
import type { Candidate } from './candidate'
import { type ProvidedRedlock, validateDeclarations, validateTtls, validateVersions } from './discovery'
import { validateJobs, waitForTicks, warnOfSlowTicks } from './jobs'
import { createCandidates } from './leader-election.decorator'
import { attachLogger, createLog, type InstanceLog } from './logger'
import type {
  ModuleOptions,
  NoNodes,
  RedlockModuleAsyncOptions,
  RedlockModuleOptions,
  RedlockOptionsFactory,
  RegistrationOptions,
} from './module-options'
import { optional, requireFromNest } from './nest-dependency'
import { RedlockHooksModule, RedlockShutdownHookModule } from './outer-hooks.module'
import { RedlockService } from './redlock.service'
import { RedlockExceptionFilter } from './redlock-exception.filter'
import { getApplicationState, type OuterHookListener, sharedState } from './shared-state'
import {
  DEFAULT_NAME,
  getLifecycleToken,
  getOptionsFactoryToken,
  getOptionsToken,
  getRedlockToken,
  validateInstanceName,
} from './tokens'

// Nest does not export its version, but version 10 has moved `CacheModule` to a package of its own.
if ('CacheModule' in nest) throw new Error('quorlock/nestjs needs NestJS 10 or later')

const EXPECTED_OPTIONS = "be an object with nodes, like { nodes: ['redis://localhost:6379'] }"
const EXPECTED_ASYNC_OPTIONS = 'be an object with useFactory, useClass or useExisting'

const OPTION_SOURCES = ['useFactory', 'useClass', 'useExisting'] as const
const REGISTRATION_OPTIONS = ['name', 'isGlobal']
const ASYNC_OPTIONS = ['imports', 'inject', ...OPTION_SOURCES, ...REGISTRATION_OPTIONS]
const FACTORY_OPTIONS = [...allowedOptions('Redlock'), 'fallback', 'shutdownTimeout', 'logger', 'exceptionFilter']
const ROOT_OPTIONS = [...FACTORY_OPTIONS, ...REGISTRATION_OPTIONS]

/** The value of the options provider. */
interface ModuleSettings {
  /** Makes each registration unique, because Nest 10 merges modules that serialize to the same JSON. */
  id: string
  shutdownTimeout: number
  logger: LoggerService | false | undefined
  exceptionFilter: boolean
  /** Creates the instance. Its options, which may contain passwords, live only in this closure. */
  create(): Redlock
}

/**
 * Creates a {@link Redlock} that you can inject, and closes it with the application. The application starts even while
 * the nodes are down.
 *
 * Register the module once for each name. Your database has to close after it, and docs/nestjs/shutdown.md shows how.
 *
 * @example
 * Add this to the `imports` of your `AppModule`:
 * ```ts
 * RedlockModule.forRoot({ nodes: ['redis://r1:6379', 'redis://r2:6379', 'redis://r3:6379'] })
 * ```
 */
// biome-ignore lint/complexity/noStaticOnlyClass: Nest identifies a module by its class
export class RedlockModule {
  /**
   * Registers the default instance, which reads its nodes from the environment as {@link Redlock.fromEnv} does.
   *
   * @example
   * ```ts
   * RedlockModule.forRoot()
   * ```
   */
  static forRoot(): DynamicModule
  /**
   * Registers an instance that reads its nodes from the environment, as {@link Redlock.fromEnv} does.
   *
   * @throws {TypeError | RangeError} If an option of the module is invalid. Those of the Redlock are checked when Nest
   * creates it.
   * @example
   * ```ts
   * RedlockModule.forRoot({ shutdownTimeout: 10_000 })
   * ```
   */
  static forRoot(options: ModuleOptions & Omit<RedlockOptions, 'nodes'> & RegistrationOptions & NoNodes): DynamicModule
  /**
   * Registers an instance that locks on these nodes.
   *
   * @throws {TypeError | RangeError} If an option of the module is invalid. Those of the Redlock are checked when Nest
   * creates it.
   * @example
   * ```ts
   * RedlockModule.forRoot({ nodes: 'redis://localhost:6379' })
   * ```
   */
  static forRoot(options: ModuleOptions & RedlockOptions & RegistrationOptions): DynamicModule
  static forRoot(...args: [] | [RedlockModuleOptions]): DynamicModule {
    // An explicit `undefined` is an error, so a default parameter would not do.
    const options = args.length === 0 ? {} : args[0]
    const { name, isGlobal, rest } = splitModuleOptions<RedlockModuleOptions>(options, EXPECTED_OPTIONS)

    // This provider is a value rather than a factory, because Nest 10 treats functions with the same source text as
    // equal.
    const settings = parseSettings(rest, 'options', ROOT_OPTIONS, options)
    return createDynamicModule(name, isGlobal, [{ provide: getOptionsToken(name), useValue: settings }], [])
  }

  /**
   * Registers an instance whose options come from other providers, such as a `ConfigService`.
   *
   * @throws {TypeError | RangeError} Unless exactly one of `useFactory`, `useClass` and `useExisting` is given.
   * @example
   * ```ts
   * RedlockModule.forRootAsync({
   *   imports: [ConfigModule],
   *   inject: [ConfigService],
   *   useFactory: (config: ConfigService) => ({ nodes: config.getOrThrow<string>('LOCKS') }),
   * })
   * ```
   */
  static forRootAsync(options: RedlockModuleAsyncOptions): DynamicModule {
    const { name, isGlobal, rest } = splitModuleOptions(options, EXPECTED_ASYNC_OPTIONS)
    validateAsyncOptions(rest)

    return createDynamicModule(name, isGlobal, createOptionsProviders(name, rest), rest.imports ?? [])
  }
}

Module({})(RedlockModule)

function createDynamicModule(
  name: string,
  isGlobal: boolean,
  optionsProviders: Provider[],
  imports: NonNullable<DynamicModule['imports']>,
): DynamicModule {
  // The default instance is provided as RedlockService, with its token as an alias, so that a test which overrides the
  // class overrides both.
  const namedToken = getRedlockToken(name)
  const instanceToken = name === DEFAULT_NAME ? RedlockService : namedToken
  const aliases: Provider[] = instanceToken === namedToken ? [] : [{ provide: namedToken, useExisting: instanceToken }]

  const instance: Provider = {
    provide: instanceToken,
    useFactory: (settings: ModuleSettings) => createRedlock(name, settings),
    inject: [getOptionsToken(name)],
  }

  const lifecycle: Provider = {
    provide: getLifecycleToken(name),
    useFactory: (
      redlock: ProvidedRedlock,
      settings: ModuleSettings,
      injectedContainer?: ModulesContainer,
      config?: ApplicationConfig,
    ) => {
      const container = requireFromNest(injectedContainer)
      if (settings.exceptionFilter) addExceptionFilter(requireFromNest(config))

      const listener = new Lifecycle(name, redlock, settings, container)
      getApplicationState(container).listeners.push(listener)
      return listener
    },
    inject: [instanceToken, getOptionsToken(name), optional(ModulesContainer), optional(ApplicationConfig)],
  }

  return {
    module: RedlockModule,
    global: isGlobal,
    imports: [...imports, RedlockHooksModule, RedlockShutdownHookModule],
    providers: [...optionsProviders, instance, ...aliases, lifecycle],
    exports: [...new Set([instanceToken, namedToken])],
  }
}

/** Creates the provider of the ModuleSettings for `forRootAsync()`, and for `useClass` also that of the class. */
function createOptionsProviders(name: string, options: RedlockModuleAsyncOptions): Provider[] {
  const { useFactory, inject = [], useClass, useExisting } = options
  const provide = getOptionsToken(name)

  if (useFactory !== undefined) {
    const callFactory = async (...args: unknown[]) =>
      parseSettings(await useFactory(...args), 'what useFactory returns')
    return [{ provide, useFactory: callFactory, inject }]
  }

  const callOptionsFactory = async (factory: Partial<RedlockOptionsFactory> | undefined) => {
    if (typeof factory?.createRedlockOptions !== 'function') {
      throw new TypeError('a RedlockOptionsFactory must have the method createRedlockOptions()')
    }
    return parseSettings(await factory.createRedlockOptions(name), 'what createRedlockOptions() returns')
  }
  if (useClass === undefined) return [{ provide, useFactory: callOptionsFactory, inject: [useExisting] }]

  const factoryToken = getOptionsFactoryToken(name)
  return [
    { provide: factoryToken, useClass },
    { provide, useFactory: callOptionsFactory, inject: [factoryToken] },
  ]
}

function createRedlock(name: string, { create, logger }: ModuleSettings): Redlock {
  const redlock = create()
  if (logger !== false) attachLogger(redlock, createLog(name, logger))
  return redlock
}

/**
 * Nest tries global filters in the reverse order of their registration. The application adds its own ones after the
 * providers have been created, so a filter that is added here is tried last. As an APP_FILTER, it could take precedence
 * over them.
 */
function addExceptionFilter(config: ApplicationConfig): void {
  const isRegistered = config.getGlobalFilters().some((filter) => filter instanceof RedlockExceptionFilter)
  if (!isRegistered) config.addGlobalFilter(new RedlockExceptionFilter())
}

/**
 * Ties one Redlock to the lifecycle of its application. The hooks are listed in the order in which Nest calls them.
 *
 * At start-up, it checks the decorators that use the instance, and starts its candidates. The shutdown begins by giving
 * leaders and running jobs `shutdownTimeout` to end. Calls get their locks for as long as Nest serves requests, but
 * none waits for another holder for longer than that. The Redlock is closed after the last request, and its remaining
 * holders then get that time too.
 */
class Lifecycle implements OnModuleInit, OnApplicationBootstrap, OuterHookListener, OnApplicationShutdown {
  readonly #name: string
  readonly #redlock: ProvidedRedlock
  readonly #container: ModulesContainer
  /** This instance's entry in `runningApplications`. */
  readonly #containerRef: WeakRef<ModulesContainer>
  readonly #shutdownTimeoutMs: number
  readonly #log: InstanceLog
  #candidates: Candidate[] = []
  #cancelTickWarning: (() => void) | undefined

  constructor(name: string, redlock: ProvidedRedlock, settings: ModuleSettings, container: ModulesContainer) {
    assertSingleRegistration(name, container)

    this.#name = name
    this.#redlock = redlock
    this.#container = container
    this.#containerRef = new WeakRef(container)
    this.#shutdownTimeoutMs = settings.shutdownTimeout
    this.#log = createLog(name, settings.logger)
  }

  onModuleInit(): void {
    validateVersions(this.#container, this.#name)
    validateDeclarations(this.#container)
    validateJobs(this.#container)
    validateTtls(this.#container, this.#name, this.#redlock, this.#log.warn)
  }

  onApplicationBootstrap(): void {
    sharedState.runningApplications.add(this.#containerRef)

    const context = { redlock: this.#redlock, stopTimeoutMs: this.#shutdownTimeoutMs, log: this.#log }
    this.#candidates = createCandidates(this.#container, this.#name, context)
  }

  afterBootstrap(): void {
    for (const candidate of this.#candidates) candidate.start()
  }

  async beforeShutdown(): Promise<void> {
    const termsEnded = Promise.allSettled(this.#candidates.map((candidate) => candidate.stop()))
    const control = getControl(this.#redlock)
    control?.beginShutdown(this.#shutdownTimeoutMs)

    // A job may be waiting for a manual clock, which nobody advances any more.
    const jobTimeoutMs = control?.hasManualClock ? 0 : this.#shutdownTimeoutMs
    this.#cancelTickWarning = warnOfSlowTicks(this.#container, this.#name, this.#log.warn)
    await Promise.allSettled([termsEnded, waitForTicks(this.#container, this.#name, jobTimeoutMs)])
  }

  async onApplicationShutdown(): Promise<void> {
    // On a manual clock, a timeout would never expire.
    const hasManualClock = getControl(this.#redlock)?.hasManualClock

    try {
      await this.#redlock.close?.(hasManualClock ? undefined : { timeout: this.#shutdownTimeoutMs })
    } catch (error) {
      // An error here must not interrupt the shutdown of the application.
      this.#log.warn(`close() failed: ${getErrorMessage(error)}`)
    }

    this.#cancelTickWarning?.()
    sharedState.runningApplications.delete(this.#containerRef)
  }
}

function assertSingleRegistration(name: string, container: ModulesContainer): void {
  const registrations = [...container.values()].filter(({ providers }) => providers.has(getLifecycleToken(name)))
  if (registrations.length === 1) return

  const problem = `RedlockModule is registered more than once for the name ${JSON.stringify(name)}`
  const hint =
    'Call forRoot() only once, and import the plain RedlockModule elsewhere, or give each instance its own name'
  throw new Error(`${problem}. ${hint}`)
}

/** Validates the RegistrationOptions, and separates them from the rest. */
function splitModuleOptions<Options extends RegistrationOptions>(options: Options, expected: string) {
  validateObject('options', options, expected)

  const { name = DEFAULT_NAME, isGlobal = true, ...rest } = options
  validateInstanceName(name)
  return { name, isGlobal: validateBoolean('isGlobal', isGlobal), rest }
}

function validateAsyncOptions(options: RedlockModuleAsyncOptions): void {
  validateKnownOptions('options of forRootAsync', options, ASYNC_OPTIONS)

  const sources = OPTION_SOURCES.filter((source) => options[source] !== undefined)
  if (sources.length !== 1) {
    const actual = sources.length === 0 ? undefined : sources.join(' and ')
    throw invalidArgValue('options of forRootAsync', 'have one of useFactory, useClass and useExisting', actual)
  }

  const { useFactory, useClass, imports, inject } = options
  if (useFactory !== undefined) validateFunction('useFactory', useFactory)
  if (useClass !== undefined) validateFunction('useClass', useClass, 'be a class')
  for (const [name, list] of Object.entries({ imports, inject })) {
    if (list !== undefined && !Array.isArray(list)) throw invalidArgType(name, 'be an array', list)
  }
}

/**
 * Validates the module's own options among those that `forRoot()` received or a factory returned. The others are left
 * to the Redlock, whose errors take care not to show passwords.
 *
 * @param source names the options in error messages
 * @param knownNames the options that this source may have
 * @param original the user's own object, if `options` is a copy of it
 */
function parseSettings(
  options: ModuleOptions & Omit<RedlockOptions, 'nodes'>,
  source: string,
  knownNames: readonly string[] = FACTORY_OPTIONS,
  original: object = options,
): ModuleSettings {
  // `nodes: undefined` counts as present, and so becomes an error: a misspelled setting must not lead to locks on
  // another Redis.
  const hasNodes = 'nodes' in validateObject(source, original, EXPECTED_OPTIONS)

  const { shutdownTimeout = DEFAULT_CLOSE_TIMEOUT_MS, logger, exceptionFilter = true, fallback, ...rest } = options
  validateInteger('shutdownTimeout', shutdownTimeout, 0, MAX_MS)
  validateLogger(logger)
  validateBoolean('exceptionFilter', exceptionFilter)

  // The environment is read only when Nest creates the instance, which is after `ConfigModule` has loaded it from a
  // file.
  const create = (): Redlock => {
    // The Redlock would reject an unknown name too, but it could not list or suggest the module's own options.
    validateKnownOptions('options', rest, knownNames)

    const redlock = hasNodes ? new RedlockService(rest as RedlockOptions) : RedlockService.fromEnv(process.env, rest)
    return fallback === undefined ? redlock : new FallbackLock(redlock, fallback)
  }

  // Nest keeps this object among its providers, and code that prints those must not print the passwords, so `create` is
  // hidden. It stays configurable, because tracing tools wrap each provider in a proxy, which could not replace the
  // property otherwise.
  const settings = { id: randomUUID(), shutdownTimeout, logger, exceptionFilter, create }
  return Object.defineProperty(settings, 'create', { enumerable: false, writable: false })
}

function validateLogger(logger: Partial<LoggerService> | false | undefined): void {
  if (logger === undefined || logger === false) return

  if (typeof logger?.log !== 'function' || typeof logger.warn !== 'function') {
    throw invalidArgType('logger', "be one of Nest's LoggerServices, or false", logger)
  }
}
