// Finds providers by their tokens, without searching the whole application for each call and each tick.
//
// It remembers where a provider is rather than its instance, which a test may override, or Nest may not have created
// yet. The search is repeated when lazy loading has changed the modules.

import type { InjectionToken } from '@nestjs/common'
import type { ModulesContainer } from '@nestjs/core'
import type { InstanceWrapper } from '@nestjs/core/injector/instance-wrapper'
import type { Module } from '@nestjs/core/injector/module'

/** The result of a search, and what shows whether it still holds. Nest has no event for a change of its modules. */
interface Search {
  readonly places: readonly { module: Module; token: InjectionToken }[]
  readonly moduleCount: number

  /**
   * The modules of the places, and the newest one. Nest 11 and 12 remove a lazy module that fails to load, so another
   * can follow it without a change in the count.
   */
  readonly witnesses: readonly Module[]

  /** Nest registers a lazy module before it scans it, so these may still have lacked their providers. */
  readonly unscanned: readonly Module[]
}

const searches = new WeakMap<ModulesContainer, Map<unknown, Search>>()

/**
 * Lists the providers that an application has for some tokens, in the order of the tokens and then of the modules.
 *
 * @param key stands for the tokens, so all calls with one key must ask for the same ones
 * @param listTokens is called only if the application has to be searched
 */
export function findProviders(
  container: ModulesContainer,
  key: unknown,
  listTokens: () => InjectionToken[],
): InstanceWrapper[] {
  let search = searches.get(container)?.get(key)

  if (search === undefined || !isCurrent(search, container)) {
    search = searchModules([...container.values()], listTokens())
    searches.getOrInsertComputed(container, () => new Map()).set(key, search)
  }
  return search.places.map(({ module, token }) => module.providers.get(token)).filter((it) => it !== undefined)
}

function searchModules(modules: Module[], tokens: InjectionToken[]): Search {
  const places = tokens.flatMap((token) =>
    modules.filter(({ providers }) => providers.has(token)).map((module) => ({ module, token })),
  )

  return {
    places,
    moduleCount: modules.length,
    witnesses: [...new Set([...places.map(({ module }) => module), ...modules.slice(-1)])],
    unscanned: modules.filter((module) => !isScanned(module)),
  }
}

/** A search that found nothing is always repeated, because `useMocker()` adds providers to an existing module. */
function isCurrent({ places, moduleCount, witnesses, unscanned }: Search, container: ModulesContainer): boolean {
  return (
    places.length > 0 &&
    container.size === moduleCount &&
    witnesses.every((module) => container.get(module.token) === module) &&
    !unscanned.some(isScanned)
  )
}

/** Nest gives a module its object after it has registered the module's providers, and before it creates any of them. */
function isScanned(module: Module): boolean {
  return Boolean(module.instance)
}
