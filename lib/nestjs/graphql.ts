// By default, `@nestjs/graphql` runs no exception filter for field resolvers. A lock error there reaches the client with its whole
// message, which names keys, hosts and servers. The setting belongs to the user's GraphQL module, so this file only warns about it.
// It does not load that package, but reads its options and the metadata of `@ResolveField`.

const OPTIONS_TOKEN = 'GqlModuleOptions'
const FIELD_RESOLVER = 'graphql:resolve_property'

export function warnOfFieldResolvers(container, warn) {
  const modules = [...container.values()]
  const settings = modules.flatMap(({ providers }) => providers.get(OPTIONS_TOKEN)?.instance ?? [])
  if (settings.every(({ fieldResolverEnhancers }) => fieldResolverEnhancers?.includes('filters'))) return

  const types = modules.flatMap(({ providers }) => [...providers.values()].map(({ metatype }) => metatype))
  const resolver = types.find((type) => hasFieldResolver(type?.prototype))
  if (resolver === undefined) return

  warn(
    `if a GraphQL field resolver, as in ${resolver.name}, fails to get a lock, clients see its key and the servers' addresses. ` +
      "Add fieldResolverEnhancers: ['filters'] to the options of GraphQLModule",
  )
}

/** Reads descriptors, so that no getter of the user runs. */
function hasFieldResolver(prototype) {
  if (prototype === undefined || prototype === null || prototype === Object.prototype) return false

  const isField = ({ value }) => typeof value === 'function' && Reflect.getOwnMetadata?.(FIELD_RESOLVER, value)
  const descriptors = Object.values(Object.getOwnPropertyDescriptors(prototype))
  return descriptors.some(isField) || hasFieldResolver(Object.getPrototypeOf(prototype))
}
