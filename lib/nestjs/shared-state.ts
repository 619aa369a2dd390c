// Everything that the NestJS module remembers outside an instance. All copies of this package in a process share it, so
// that a decorator of one copy works with the module of another. It is the second half of the interface between copies,
// whose first half and whose version are in runtime/control.ts.
//
// Each version of the interface has a state of its own, so copies that never meet do not disturb each other. Where they
// do meet, a copy looks into the others' states, but only to report that.

import { AsyncLocalStorage } from 'node:async_hooks'
import type { Type } from '@nestjs/common'
import type { ModulesContainer } from '@nestjs/core'
import type { LockCall } from '../calls/lock-context'
import { INTERFACE_VERSION, incompatibleCopyError } from '../runtime/control'
import type { Lock } from '../types'
import type { Declaration } from './declarations'

/** The part of the state that must stay the same in all versions. */
interface StateOfAnyVersion {
  readonly declarations: Pick<WeakMap<object, readonly Pick<Declaration, 'where' | 'redlockName'>[]>, 'get'>
  readonly serviceClasses: Iterable<Type>
  readonly runningApplications: { readonly size: number }
}

interface SharedState extends StateOfAnyVersion {
  /** The value of `WithLock.enabled`. */
  isLockingEnabled: boolean

  /** The key that marks a callback which already runs in the context of its lock. */
  readonly contextMark: symbol

  /** What the decorators of a class have recorded, by the prototype of that class. */
  readonly declarations: WeakMap<object, Declaration[]>

  /** The class `RedlockService` of each copy. An application may provide its default instance under any of them. */
  readonly serviceClasses: Set<Type>

  readonly applications: WeakMap<ModulesContainer, ApplicationState>

  /**
   * The containers of the running applications, for objects that were created by a factory or with `new` and so have
   * none injected. An application appears once for each of its Redlocks. The references are weak, because nobody closes
   * an application that failed to start.
   */
  readonly runningApplications: Set<WeakRef<ModulesContainer>>

  /**
   * The observers of `RedlockMetricsModule` that have been initialised and not yet shut down. An application that
   * failed to start leaves its observer here, and so does one that a hot reload has not ended yet, so the next
   * application has to replace it.
   */
  readonly metricsObservers: Set<MetricsObserver>
}

export interface EnclosingLock {
  /** The only member that all versions have. */
  version: number
  /** Undefined if a test's mock of `withLock` passes no lock to its callback. */
  lock: Lock | undefined
  call: Partial<LockCall>
}

/** What is known of one application. It ends with the application's container. */
export interface ApplicationState {
  /** Whether we have checked that the decorators and the injected services use the same instances. */
  hasValidProviders: boolean

  /** One for each registration of `RedlockModule`. */
  readonly listeners: OuterHookListener[]

  /** The ticks of scheduled jobs that have neither ended nor been skipped yet. */
  readonly runningTicks: Set<{ redlockName: string; where: string; isWaiting: boolean; ended: Promise<void> }>

  /** Undefined until the shutdown begins. It resolves when the leaders and jobs have ended, or their time is up. */
  shutdown: Promise<unknown> | undefined
}

/** See outer-hooks.module.ts. */
export interface OuterHookListener {
  afterBootstrap(): void
  beforeShutdown(): Promise<void>
}

export interface MetricsObserver {
  readonly name: string
  readonly redlock: object
  /** The options that determine where the metrics go. */
  readonly target: readonly (object | undefined)[]
  onApplicationShutdown(): void
}

/** The same in all versions. */
interface Registry {
  readonly states: Map<number, StateOfAnyVersion>

  /** The locks that enclose the running code, innermost first. Locks of different versions may be nested. */
  readonly enclosingLocks: AsyncLocalStorage<readonly EnclosingLock[]>
}

/**
 * The key of the registry among the globals. Test runners give each file its own, but may let all share one `process`.
 */
const REGISTRY = Symbol.for('quorlock.nestjs')

if (!(REGISTRY in globalThis)) {
  const value: Registry = { states: new Map(), enclosingLocks: new AsyncLocalStorage() }
  Object.defineProperty(globalThis, REGISTRY, { value })
}
const registry: Registry = Reflect.get(globalThis, REGISTRY)
const { states } = registry
export const enclosingLocks = registry.enclosingLocks

export const sharedState = states.getOrInsertComputed(INTERFACE_VERSION, createState) as SharedState

function createState(): SharedState {
  return {
    isLockingEnabled: true,
    contextMark: Symbol('hasContext'),
    declarations: new WeakMap(),
    serviceClasses: new Set(),
    applications: new WeakMap(),
    runningApplications: new Set(),
    metricsObservers: new Set(),
  }
}

export function getApplicationState(container: ModulesContainer): ApplicationState {
  return sharedState.applications.getOrInsertComputed(container, createApplicationState)
}

function createApplicationState(): ApplicationState {
  return { hasValidProviders: false, listeners: [], runningTicks: new Set(), shutdown: undefined }
}

export function isShuttingDown(container: ModulesContainer): boolean {
  return getApplicationState(container).shutdown !== undefined
}

/**
 * Throws if the state of another version has something that this copy is looking for, and would otherwise overlook.
 *
 * @param find returns the name of that thing for the message, or undefined
 */
export function assertNotInOtherVersion(find: (state: StateOfAnyVersion) => string | undefined): void {
  for (const [version, state] of states) {
    const found = version === INTERFACE_VERSION ? undefined : find(state)
    if (found !== undefined) throw incompatibleCopyError(found, version)
  }
}
