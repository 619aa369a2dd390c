// Warns at start-up if lock errors could leak through GraphQL. By default, `@nestjs/graphql` runs no exception filter
// for field resolvers, so a lock error in one reaches the client with its whole message, which names keys, hosts and
// servers. The setting that changes this belongs to the user's GraphQL module, so a warning is all that we can do.
//
// This file does not load `@nestjs/graphql`. It reads that package's options provider, and the metadata of
// `@ResolveField`.

import type { ModulesContainer } from '@nestjs/core'
import type { WriteLog } from './logger'
import { findClassWithMethod } from './method-metadata'

const GRAPHQL_OPTIONS_TOKEN = 'GqlModuleOptions'
const FIELD_RESOLVER_METADATA = 'graphql:resolve_property'

/** The part of `GqlModuleOptions` that matters here. */
interface GraphqlOptions {
  fieldResolverEnhancers?: string[]
}

export function warnOfFieldResolvers(container: ModulesContainer, warn: WriteLog): void {
  const modules = [...container.values()]
  const graphqlOptions = modules.flatMap(
    ({ providers }) => (providers.get(GRAPHQL_OPTIONS_TOKEN)?.instance as GraphqlOptions | undefined) ?? [],
  )
  if (graphqlOptions.every(({ fieldResolverEnhancers }) => fieldResolverEnhancers?.includes('filters'))) return

  const providers = modules.flatMap((module) => [...module.providers.values()])
  const resolver = findClassWithMethod(providers, FIELD_RESOLVER_METADATA)
  if (resolver === undefined) return

  warn(
    `if a GraphQL field resolver, as in ${resolver}, fails to get a lock, clients see its key and the servers' addresses. ` +
      "Add fieldResolverEnhancers: ['filters'] to the options of GraphQLModule",
  )
}
