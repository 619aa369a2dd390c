// RedlockModule: Nest makes one Redlock with a name, and closes it. Nest's own module builder cannot name providers by
// an option, so this module describes them itself.

import { randomUUID } from 'node:crypto'
import { Module } from '@nestjs/common'
import { ApplicationConfig, ModulesContainer } from '@nestjs/core'
import { MANUAL_CLOCK, now, withTimeout } from '../clock'
import { DEFAULT_CLOSE_TIMEOUT_MS, DRAIN } from '../engine/close'
import { invalidArgType, invalidArgValue } from '../errors/arguments'
import { FallbackLock } from '../fallback-lock'
import {
  MAX_MS,
  validateBoolean,
  validateFunction,
  validateInteger,
  validateKnownOptions,
  validateObject,
} from '../options/validate'
import { unwrapProxy } from '../proxy'
import { checkTtls, closing, running, warnOfOldJobs } from './discovery'
import { warnOfFieldResolvers } from './graphql'
import { startElections } from './leader-election.decorator'
import { attachLogger, logOf } from './logger'
import { RedlockService } from './redlock.service'
import { RedlockExceptionFilter } from './redlock-exception.filter'
import {
  DEFAULT_NAME,
  factoryToken,
  getRedlockToken,
  lifecycleToken,
  optionsToken,
  validateInstanceName,
} from './tokens'

const OPTIONS_WANTED = "be an object with nodes, like { nodes: ['redis://localhost:6379'] }"
const ASYNC_NAMES = ['imports', 'inject', 'useFactory', 'useClass', 'useExisting']

const LOGGER_METHODS = ['log', 'warn']

// biome-ignore lint/complexity/noStaticOnlyClass: a Nest module is one
export class RedlockModule {
  static forRoot(...given) {
    const options = given.length === 0 ? {} : given[0]
    const { name, isGlobal, rest } = parseShape(options, OPTIONS_WANTED)
    // This is no factory, because Nest 10 takes functions with equal source text for one.
    const useValue = parseInstanceOptions(rest, 'options', options)
    return describe(name, isGlobal, [{ provide: optionsToken(name), useValue }], [])
  }

  static forRootAsync(options) {
    const { name, isGlobal, rest } = parseShape(options, 'be an object with useFactory, useClass or useExisting')
    checkAsyncOptions(rest)
    return describe(name, isGlobal, optionProviders(name, rest), rest.imports ?? [])
  }
}

Module({})(RedlockModule)

function optionProviders(name, { useFactory, inject = [], useClass, useExisting }) {
  const provide = optionsToken(name)
  if (useFactory !== undefined) {
    const made = async (...given) => parseInstanceOptions(await useFactory(...given), 'what useFactory returns')
    return [{ provide, useFactory: made, inject }]
  }
  const useOptions = async (factory) => {
    if (typeof factory?.createRedlockOptions !== 'function') {
      throw new TypeError('a RedlockOptionsFactory must have the method createRedlockOptions()')
    }
    return parseInstanceOptions(await factory.createRedlockOptions(name), 'what createRedlockOptions() returns')
  }
  if (useExisting !== undefined) return [{ provide, useFactory: useOptions, inject: [useExisting] }]
  const factory = factoryToken(name)
  return [
    { provide: factory, useClass },
    { provide, useFactory: useOptions, inject: [factory] },
  ]
}

/**
 * Provides the default instance as RedlockService, and the token as an alias: a test that overrides RedlockService
 * overrides both.
 */
function describe(name, isGlobal, optionProvided, imports) {
  const token = getRedlockToken(name)
  const provide = name === DEFAULT_NAME ? RedlockService : token
  const instance = { provide, useFactory: (settings) => makeRedlock(name, settings), inject: [optionsToken(name)] }
  const alias = provide === token ? [] : [{ provide: token, useExisting: provide }]
  const lifecycle = {
    provide: lifecycleToken(name),
    useFactory: (redlock, settings, container, application) => {
      if (settings.exceptionFilter) addFilter(application)
      return new Lifecycle(name, redlock, settings, container)
    },
    inject: [provide, optionsToken(name), ModulesContainer, ApplicationConfig],
  }
  return {
    module: RedlockModule,
    global: isGlobal,
    imports,
    providers: [...optionProvided, instance, ...alias, lifecycle],
    exports: [...new Set([provide, token])],
  }
}

/**
 * Nest asks the filter that was added last first. The application adds its own ones after the providers were created, so
 * this one is the last to be asked. As an APP_FILTER it could come before them.
 */
function addFilter(application) {
  const isThere = application.getGlobalFilters().some((filter) => filter instanceof RedlockExceptionFilter)
  if (!isThere) application.addGlobalFilter(new RedlockExceptionFilter())
}

function makeRedlock(name, { create, logger }) {
  const redlock = create()
  if (logger !== false) attachLogger(redlock, logOf(name, logger))
  return redlock
}

/**
 * Follows the application's life cycle: drains the Redlock before the application closes, and closes it after all others
 * had time to finish.
 */
class Lifecycle {
  #name
  #redlock
  #application
  #shutdownTimeout
  #drainedAt = 0
  #elections = new AbortController()
  #campaigns
  #log

  constructor(name, redlock, { shutdownTimeout, logger }, container) {
    refuseSecond(name, container)
    this.#name = name
    this.#redlock = redlock
    this.#application = new WeakRef(container)
    this.#shutdownTimeout = shutdownTimeout
    this.#log = logOf(name, logger)
  }

  onModuleInit() {
    checkTtls(this.#application.deref(), this.#name, this.#redlock, this.#log.warn)
  }

  onApplicationBootstrap() {
    running.add(this.#application)
    warnOfOldJobs(this.#application.deref(), this.#log.warn)
    warnOfFieldResolvers(this.#application.deref(), this.#log.warn)
    this.#campaigns = startElections(
      this.#application.deref(),
      this.#name,
      this.#redlock,
      this.#elections.signal,
      this.#log.warn,
    )
  }

  /** The first hook of a shutdown. Other providers may close the Redlock in the next one. */
  onModuleDestroy() {
    closing.add(unwrapProxy(this.#redlock)).add(this.#application.deref())
    this.#elections.abort()
  }

  /** Waiting calls reject now, while the application still answers HTTP requests. Leaders stop before the database is closed. */
  async beforeApplicationShutdown() {
    this.#drainedAt = now()
    this.#redlock[DRAIN]?.()
    if (this.#redlock[MANUAL_CLOCK]) return

    // If a leader takes longer, close() takes its lock away and logs that.
    await withTimeout(this.#shutdownTimeout, this.#campaigns, 'the leaders did not stop').catch(() => {})
  }

  /** Nest calls this for one module after the other. All instances together have one shutdownTimeout. */
  async onApplicationShutdown() {
    const hasManualClock = this.#redlock[MANUAL_CLOCK] // then a timeout would never end
    const timeout = Math.max(0, Math.ceil(this.#drainedAt + this.#shutdownTimeout - now()))
    try {
      await this.#redlock.close?.(hasManualClock ? undefined : { timeout })
    } catch (error) {
      // An error must not stop the shutdown of the application.
      this.#log.warn(`close() failed: ${error?.message ?? error}`)
    }
    running.delete(this.#application)
  }
}

function refuseSecond(name, container) {
  const modules = [...container.values()].filter(({ providers }) => providers.has(lifecycleToken(name)))
  if (modules.length === 1) return
  const same = `RedlockModule is there more than once for the name ${JSON.stringify(name)}`
  throw new Error(`${same}: call forRoot() once. Other modules may import the class RedlockModule. Or give names`)
}

/** Takes out the options that shape the module. The Redlock checks the others, and its errors show no passwords. */
function parseShape(options, wanted) {
  const { name = DEFAULT_NAME, isGlobal = true, ...rest } = validateObject('options', options, wanted)
  validateInstanceName(name)
  return { name, isGlobal: validateBoolean('isGlobal', isGlobal), rest }
}

function checkAsyncOptions(options) {
  validateKnownOptions('options of forRootAsync', options, ASYNC_NAMES)
  const ways = ['useFactory', 'useClass', 'useExisting'].filter((way) => options[way] !== undefined)
  if (ways.length !== 1) {
    const got = ways.length === 0 ? undefined : ways.join(' and ')
    throw invalidArgValue('options of forRootAsync', 'have one of useFactory, useClass and useExisting', got)
  }
  const { useFactory, useClass, imports, inject } = options
  if (useFactory !== undefined) validateFunction('useFactory', useFactory)
  if (useClass !== undefined) validateFunction('useClass', useClass, 'be a class')
  for (const [name, list] of Object.entries({ imports, inject })) {
    if (list !== undefined && !Array.isArray(list)) throw invalidArgType(name, 'be an array', list)
  }
}

/** Takes the module's own options out of those that forRoot() got or a factory returned. */
function parseInstanceOptions(options, from, given = options) {
  const hasNodes = 'nodes' in validateObject(from, given, OPTIONS_WANTED)
  const { shutdownTimeout = DEFAULT_CLOSE_TIMEOUT_MS, logger, exceptionFilter = true, fallback, ...redlock } = options
  validateInteger('shutdownTimeout', shutdownTimeout, 0, MAX_MS)
  // Nest 10 takes modules that make the same JSON for one, hence the id.
  const settings = {
    id: randomUUID(),
    shutdownTimeout,
    logger: checkLogger(logger),
    exceptionFilter: validateBoolean('exceptionFilter', exceptionFilter),
  }
  // Nest calls this after `ConfigModule` has loaded the environment from a file. `nodes: undefined` is an error: a misspelt
  // setting must not lock on another Redis.
  const open = () => (hasNodes ? new RedlockService(redlock) : RedlockService.fromEnv(process.env, redlock))
  const create = () => (fallback === undefined ? open() : new FallbackLock(open(), fallback))
  // Nest keeps this object among its providers. Whoever writes these out must not write the passwords. Tools for tracing wrap each
  // provider in a proxy, which cannot replace a property that is not configurable.
  return Object.defineProperty(settings, 'create', { value: create, configurable: true })
}

function checkLogger(logger) {
  if (logger === undefined || logger === false) return logger
  const has = (method) => typeof logger?.[method] === 'function'
  if (!LOGGER_METHODS.every(has)) throw invalidArgType('logger', "be one of Nest's LoggerServices, or false", logger)
  return logger
}
