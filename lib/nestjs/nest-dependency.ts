// Nest provides its own services under their classes. If quorlock has loaded another copy of Nest than the application,
// it asks for classes that the application does not know, and Nest's error would only advise to import a module. So we
// inject such services as optional, and report a missing one ourselves.

import type { OptionalFactoryDependency, Type } from '@nestjs/common'

export const optional = (token: Type): OptionalFactoryDependency => ({ token, optional: true })

/** Returns a service of `@nestjs/core` that was injected as {@link optional}. */
export function requireFromNest<T>(service: T | undefined): T {
  if (service !== undefined) return service

  throw new Error(
    'Nest did not inject one of its own services into quorlock. One possible cause is that quorlock has loaded a second ' +
      'copy of @nestjs/core. That happens in a package with its own node_modules, which `npm ls @nestjs/core` shows, and if ' +
      'a bundle contains Nest but leaves quorlock external',
  )
}
