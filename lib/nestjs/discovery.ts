// Connects decorated classes with the application that runs them, in both directions.
//
// A locked method has to find its Redlock. One process may run several applications, so a global will not do. Instead,
// Nest injects its container into each object of a decorated class, and the method looks the Redlock up there, which
// also finds the mocks of a testing module. In the other direction, each decorator leaves a declaration on its class,
// so that the application can find all of them at start-up and reject those that could never work.

import { Inject, type InjectionToken, Optional } from '@nestjs/common'
import { ModulesContainer } from '@nestjs/core'
import type { InstanceWrapper } from '@nestjs/core/injector/instance-wrapper'
import { SUSPICIOUS_TTL_MS, validateTtl } from '../errors/validate'
import { DEFAULT_TTL_MS } from '../options/table'
import type { Redlock } from '../redlock'
import { getControl, unwrapProxy } from '../runtime/control'
import { isFirstWarning, warnThrough } from '../runtime/warnings'
import type { BaseDeclaration, Declaration } from './declarations'
import { findProviders } from './find-providers'
import type { WriteLog } from './logger'
import { assertNotInOtherVersion, getApplicationState, sharedState } from './shared-state'
import { DEFAULT_NAME, getRedlockToken } from './tokens'

/**
 * What an application provides as a Redlock. Usually that is a RedlockService or a FallbackLock, but a test may provide
 * a mock with nothing but the method that it expects to be called. So every other member is optional.
 */
export interface ProvidedRedlock
  extends Pick<Redlock, 'withLock' | 'tryWithLock'>,
    Partial<Pick<Redlock, 'runAsLeader' | 'inspectLock' | 'close' | 'maxTtl'>> {
  readonly hasFallback?: boolean
}

/** Each copy of this package has its own key, since only the decorators of that copy read the property. */
const CONTAINER = Symbol('quorlock.container')

/** An object of a decorated class. */
interface Decorated {
  [CONTAINER]?: ModulesContainer
}

/**
 * Makes Nest inject its container into the objects of a class. The property is not enumerable, so logs and tests do not
 * show it.
 */
export function injectContainer(prototype: object): void {
  if (CONTAINER in prototype) return

  Object.defineProperty(prototype, CONTAINER, {
    set(this: object, container: unknown) {
      // Libraries for unit tests, such as Suites, inject a mock for every dependency. The object then belongs to no
      // application, like one that was created with `new`.
      if (!(container instanceof ModulesContainer)) return

      Object.defineProperty(this, CONTAINER, { value: container, writable: true, configurable: true })
    },
    configurable: true,
  })

  // Injecting the Redlock itself could form a cycle, because the application may need this class to create the
  // Redlock's options.
  Inject(ModulesContainer)(prototype, CONTAINER)
  Optional()(prototype, CONTAINER)
}

/** Records the use of a decorator on a class. */
export function declare(prototype: object, declaration: Declaration): void {
  sharedState.declarations.getOrInsert(prototype, []).push(declaration)
}

/**
 * Finds the application for a decorated method of this object, which is the one that has created the object, or else
 * the only one that is running. Returns its container and its Redlock.
 *
 * @param subject names the decorator and its method, with which the message of an error begins
 * @throws {Error} if there is no such Redlock
 */
export function resolveRedlock(
  object: Decorated | undefined,
  name: string,
  subject: string,
): { container: ModulesContainer; redlock: ProvidedRedlock } {
  const container = object?.[CONTAINER] ?? getOnlyRunningContainer(name, subject)

  const redlock = findRedlock(container, name)
  if (redlock === undefined) {
    assertNotInOtherVersion(({ serviceClasses }) =>
      name === DEFAULT_NAME && hasAnyProvider(container, [...serviceClasses])
        ? `${subject}: RedlockService`
        : undefined,
    )
    const isProvided = hasProvider(container, name)
    throw new Error(`${subject}: ${isProvided ? NO_SHARED_INSTANCE_MESSAGE : missingInstanceMessage(name)}`)
  }

  // An application that provides its Redlocks without RedlockModule has had no check at start-up.
  validateProviders(container)
  return { container, redlock }
}

function getOnlyRunningContainer(name: string, subject: string): ModulesContainer {
  const containers = new Set([...sharedState.runningApplications].map((reference) => reference.deref()))
  const [container, anotherContainer] = [...containers].filter((container) => container !== undefined)

  if (anotherContainer) throw new Error(`${subject}: ${AMBIGUOUS_APP_MESSAGE}`)
  if (container) return container

  assertNotInOtherVersion(({ runningApplications }) =>
    runningApplications.size > 0 ? `${subject}: the RedlockModule of the running application` : undefined,
  )
  const hint =
    'If a factory created this object, or its class uses a second copy of Nest, the method works only in an ' +
    'application with RedlockModule, and only after that has started'
  throw new Error(`${subject}: ${missingInstanceMessage(name)}. ${hint}`)
}

/** Returns the ttl of a decorator, or else the `defaultTtl` of its instance, which a test's mock may lack. */
export function resolveTtl({ ttl }: Pick<BaseDeclaration, 'ttl'>, redlock: ProvidedRedlock): number {
  const control = getControl(redlock) // throws for an incompatible instance, even if the decorator has a ttl
  return ttl ?? control?.defaultTtl ?? DEFAULT_TTL_MS
}

/** Returns undefined if the instance has no provider, has not been created yet, or is created for each request. */
function findRedlock(container: ModulesContainer, name: string): ProvidedRedlock | undefined {
  for (const { instance } of findRedlockProviders(container, name)) {
    if (instance) return instance as ProvidedRedlock
  }
  return undefined
}

function hasProvider(container: ModulesContainer, name: string): boolean {
  return findRedlockProviders(container, name).length > 0
}

function findRedlockProviders(container: ModulesContainer, name: string): InstanceWrapper[] {
  return findProviders(container, name, () => getTokens(name))
}

function hasAnyProvider(container: ModulesContainer, tokens: InjectionToken[]): boolean {
  return tokens.some((token) => [...container.values()].some(({ providers }) => providers.has(token)))
}

/** A test may override the default instance by its token or by its class, and the token takes precedence. */
function getTokens(name: string) {
  return name === DEFAULT_NAME ? [getRedlockToken(name), ...sharedState.serviceClasses] : [getRedlockToken(name)]
}

const AMBIGUOUS_APP_MESSAGE =
  'several applications run in this process, and the one of this object is unknown, because Nest did not create it or ' +
  'its class uses a second copy of Nest. Let Nest create it, or inject RedlockService and call withLock()'

const NO_SHARED_INSTANCE_MESSAGE =
  'its Redlock does not exist yet, or each request has its own. Inject RedlockService and call withLock()'

function missingInstanceMessage(name: string): string {
  const isDefault = name === DEFAULT_NAME
  const options = isDefault ? '{ nodes }' : `{ name: '${name}', nodes }`
  const token = isDefault ? 'RedlockService' : `getRedlockToken('${name}')`

  return (
    `found no Redlock with the name ${JSON.stringify(name)}. ` +
    `In an application, import RedlockModule.forRoot(${options}). ` +
    `In a unit test, switch the locks off with \`WithLock.enabled = false\`, or provide a mock of ${token}`
  )
}

/** Nest's `mixin()` gives a class a random name, which users would not find in their code. */
export function hasRandomName({ name }: { name: string }): boolean {
  return /^[0-9a-f]{21}$/.test(name)
}

/** Lists the providers and controllers of an application. */
export function listProviders(container: ModulesContainer): InstanceWrapper[] {
  return [...container.values()].flatMap(({ providers, controllers }) => [
    ...providers.values(),
    ...controllers.values(),
  ])
}

/** Lists the prototype of a class and those of its base classes, nearest first. */
function listPrototypes(prototype: object | null | undefined): object[] {
  return prototype ? [prototype, ...listPrototypes(Object.getPrototypeOf(prototype))] : []
}

/** Lists the declarations of a class, and then those of its base classes. */
export function getDeclarations(prototype: object | null | undefined): Declaration[] {
  return listPrototypes(prototype).flatMap((each) => sharedState.declarations.get(each) ?? [])
}

/** Lists each declaration of an application once, even if several providers share it. */
function listDeclarations(container: ModulesContainer): Declaration[] {
  return [...new Set(listProviders(container).flatMap(({ metatype }) => getDeclarations(metatype?.prototype)))]
}

/** The object of a provider may also come from a factory, or be provided as a value. */
export function getPrototype({ instance, metatype }: InstanceWrapper): object | null | undefined {
  return instance ? Object.getPrototypeOf(instance) : metatype?.prototype
}

/**
 * Throws if a decorator from a copy with another version of the interface needs the Redlock of this name, or has none
 * at all. This copy would otherwise neither check it nor start its election.
 */
export function validateVersions(container: ModulesContainer, name: string): void {
  assertNotInOtherVersion(({ declarations }) => {
    const misfit = listProviders(container)
      .flatMap((provider) => listPrototypes(getPrototype(provider)))
      .flatMap((prototype) => declarations.get(prototype) ?? [])
      .find(({ redlockName }) => redlockName === name || !hasProvider(container, redlockName))

    return misfit && `The decorator on ${misfit.where}`
  })
}

/**
 * Throws if a decorator has a `ttl` that this instance would reject, and warns of ttls that were probably meant in
 * seconds. Without this check at start-up, a nightly job would reveal the mistake only at night.
 */
export function validateTtls(
  container: ModulesContainer,
  name: string,
  redlock: ProvidedRedlock,
  warn: WriteLog,
): void {
  // A mock may inherit the getter, but lacks the private field that it reads.
  const maxTtl = (getControl(redlock) && redlock.maxTtl) ?? Infinity
  const shortTtls: string[] = []

  for (const declaration of listDeclarations(container)) {
    if (declaration.redlockName !== name) continue

    const { where } = declaration
    const ttl = resolveTtl(declaration, redlock)
    const needsWholeTtl = declaration.kind === 'method' && declaration.holdForTtl
    validateTtl(ttl, maxTtl, `ttl of ${where}`, needsWholeTtl)

    if (ttl < SUSPICIOUS_TTL_MS) shortTtls.push(`${where} has ${ttl}`)
  }
  if (shortTtls.length === 0) return

  // Mark the warning as given, so that the first call of such a method does not repeat it.
  isFirstWarning('TTL')
  warn(`ttl is in milliseconds, and these are below a second: ${shortTtls.join(', ')}`)
}

/**
 * Keeps an application from starting if a decorator has no Redlock. A test that only calls `compile()` is not affected,
 * because Nest calls no lifecycle hooks then.
 */
export function validateDeclarations(container: ModulesContainer): void {
  for (const { decorator, redlockName, where, isEnabled } of listDeclarations(container)) {
    if (isEnabled() && !hasProvider(container, redlockName)) {
      throw new Error(`${decorator} on ${where}: ${missingInstanceMessage(redlockName)}`)
    }
  }

  validateProviders(container)
}

function validateProviders(container: ModulesContainer): void {
  const application = getApplicationState(container)
  if (application.hasValidProviders) return

  const enabled = listDeclarations(container).filter(({ isEnabled }) => isEnabled())
  for (const name of new Set(enabled.map(({ redlockName }) => redlockName))) validateSingleInstance(container, name)
  application.hasValidProviders = true
}

/**
 * All decorators with one name use the same instance, whereas Nest injects the provider that is closest to each class.
 * If those differ, a decorated method and an injected service do not exclude each other. That is an error, unless the
 * other provider is a test's mock, or the test has overridden only the token.
 */
function validateSingleInstance(container: ModulesContainer, name: string): void {
  const tokens = name === DEFAULT_NAME ? [...sharedState.serviceClasses] : [getRedlockToken(name)]
  const providers = [...container.values()].flatMap(({ providers }) =>
    tokens.flatMap((token) => providers.get(token) ?? []),
  )
  const used = findRedlock(container, name)

  // A request-scoped provider has no instance yet.
  const identify = (provider: InstanceWrapper): object => unwrapProxy(provider.instance ?? provider)
  if (used === undefined || providers.every((provider) => identify(provider) === unwrapProxy(used))) return

  const isMock = ({ metatype, instance }: InstanceWrapper) => !metatype && !(instance && getControl(instance))
  const realInstances = new Set(providers.filter((provider) => !isMock(provider)).map(identify))

  const label = name === DEFAULT_NAME ? 'RedlockService' : `the Redlock ${JSON.stringify(name)}`
  const problem = `${label} is provided more than once, so a decorated method and an injected instance may lock in different places`
  const hint = 'Keep either RedlockModule or your own provider. In a test, replace it with overrideProvider()'
  if (realInstances.size > 1) throw new Error(`${problem}. ${hint}`)
  warnThrough(used, 'PROVIDER', `${problem}. ${hint}`)
}
