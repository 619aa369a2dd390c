// The public option types of RedlockModule. redlock.module.ts validates these options and turns them into providers.

import type { DynamicModule, LoggerService } from '@nestjs/common'
import type { Fallback } from '../fallback/fallback-lock'
import type { RedlockOptions } from '../types'
import type { AnyArgs } from './decorator-types'

/** The options of `RedlockModule.forRoot()`. */
export type RedlockModuleOptions = RedlockSettings & RegistrationOptions

/**
 * The options of the {@link Redlock}, together with some for Nest. Without `nodes`, the instance reads them from the
 * environment, as {@link Redlock.fromEnv} does.
 */
export type RedlockSettings = ModuleOptions & Omit<RedlockOptions, 'nodes'> & (Pick<RedlockOptions, 'nodes'> | NoNodes)

/**
 * Allows `nodes` to be absent, but rejects `nodes: undefined`, which is what a misspelled setting gives. No value has
 * the type of `nodes` here, and its key is a hint that appears in the compiler's error.
 */
export interface NoNodes {
  // A unique symbol would not do as the key, because the declaration files of users could not name it (TS4023).
  /** Leave this out, so that the nodes are read from the environment. */
  nodes?: { 'omit nodes to read them from the environment': never }
}

/** The options that the module adds to those of the {@link Redlock}. */
export interface ModuleOptions {
  /**
   * What grants locks while no quorum of nodes can vote. With this option, the module provides a {@link FallbackLock}.
   *
   * @default none
   */
  fallback?: Fallback | undefined

  /**
   * How long the shutdown waits for locks, in milliseconds, from 0 to 2^31 - 1. It limits four things separately:
   *
   * - How long a call waits for another holder once the shutdown has begun. It then rejects with a
   *   `RedlockClosedError`. A free key is granted for as long as Nest serves requests.
   * - How long the shutdown waits for a running job of `@DistributedCron`, before the application's own hooks.
   * - How long the remaining holders may go on after the last request. Their signals then abort, and their locks in
   *   Redis or Postgres are left to expire.
   * - How long the hooks of `@LeaderElection` may go on after the end of a term, at shutdown or at any other time.
   *
   * @default 4000
   */
  shutdownTimeout?: number | undefined

  /**
   * The logger that the module writes to, or `false` for no log. The module uses two levels:
   *
   * - `warn` when a node is down or misconfigured, a lock was lost, calls use the fallback, or calls got no lock. Until
   *   the instance has closed, such calls cause at most one line in 10 s for each key, or for all keys together in an
   *   outage.
   * - `log` when a node is up, or calls have stopped using the fallback.
   *
   * @default Nest's `Logger`, with the context `Redlock` or `Redlock:<name>`
   */
  logger?: LoggerService | false | undefined

  /**
   * Whether to register {@link RedlockExceptionFilter} as a global filter, which Nest tries after your own ones. If the
   * application has several instances, it is enough that one of them registers it.
   *
   * @default true
   */
  exceptionFilter?: boolean | undefined
}

/** The options that Nest needs in order to register the module, and that therefore cannot come from a factory. */
export interface RegistrationOptions {
  /**
   * The name of the instance, which you need if the application has several.
   *
   * @default 'default'
   */
  name?: string | undefined

  /**
   * Whether every module can inject the instance without importing `RedlockModule`.
   *
   * @default true
   */
  isGlobal?: boolean | undefined
}

/** The options of `RedlockModule.forRootAsync()`. Pass exactly one of `useFactory`, `useClass` and `useExisting`. */
export interface RedlockModuleAsyncOptions extends RegistrationOptions {
  /** The modules that export the providers which the factory needs. */
  imports?: DynamicModule['imports']

  /** The tokens of the providers that `useFactory` receives as its arguments. */
  inject?: AnyArgs | undefined

  /** A function that returns the options, or a promise of them. */
  useFactory?: ((...args: AnyArgs) => RedlockSettings | Promise<RedlockSettings>) | undefined

  /** A class that Nest instantiates in order to call its `createRedlockOptions`. */
  useClass?: (new (...args: AnyArgs) => RedlockOptionsFactory) | undefined

  /** The token of an existing provider that has the method `createRedlockOptions`. */
  // biome-ignore lint/suspicious/noExplicitAny: Nest's own `ExistingProvider` takes any token
  useExisting?: any
}

/** A provider that creates the options, for `useClass` and `useExisting`. */
export interface RedlockOptionsFactory {
  /**
   * Returns the options for the instance with this name, or a promise of them.
   *
   * @example
   * ```ts
   * export class LockConfig implements RedlockOptionsFactory {
   *   createRedlockOptions(name: string) {
   *     return { nodes: 'redis://localhost:6379', keyPrefix: `${name}:` }
   *   }
   * }
   * ```
   */
  createRedlockOptions(name: string): RedlockSettings | Promise<RedlockSettings>
}
