// Provides two hooks that Nest lacks: one after all other bootstrap hooks of an application, and one before all its
// other shutdown hooks. Elections begin and end in them, so an application that fails to start never leads, and a
// leader never finds its connections closed.
//
// Nest calls each hook for one module after the other, in descending order of the modules' `distance` from the root, so
// the two modules in this file give themselves the extreme distances. Nest 11 and 12 reverse that order at shutdown
// whereas Nest 10 does not, which is why both modules begin the shutdown. Nest 12.8 also moves the modules that a global
// module injects from to the front of the start-up, so no global module may inject the providers of this file.
//
// `distance` is a public property, but Nest's manual does not mention it. If Nest ever ignored it, the hooks would
// still run, only in the ordinary order.

import { Module, type OnApplicationBootstrap, type OnModuleDestroy, type Type } from '@nestjs/common'
import { ModulesContainer } from '@nestjs/core'
import { optional, requireFromNest } from './nest-dependency'
import { type ApplicationState, getApplicationState } from './shared-state'

/**
 * Calls the listeners of one application, of which each of its Redlocks has one. If several copies of this package have
 * registered a module, each has such an object, and the first one that Nest calls acts for all.
 */
class OuterHooks implements OnApplicationBootstrap, OnModuleDestroy {
  readonly #application: ApplicationState

  constructor(container: ModulesContainer) {
    this.#application = getApplicationState(container)
  }

  onApplicationBootstrap(): void {
    for (const listener of this.#application.listeners) listener.afterBootstrap()
  }

  async onModuleDestroy(): Promise<void> {
    const { listeners } = this.#application
    this.#application.shutdown ??= Promise.allSettled(listeners.map((listener) => listener.beforeShutdown()))
    await this.#application.shutdown
  }
}

/** Comes last at start-up, and first in the shutdown of Nest 11 and 12. */
export class RedlockHooksModule {}

Module({
  providers: [
    {
      provide: OuterHooks,
      useFactory: (injected?: ModulesContainer) => {
        const container = requireFromNest(injected)
        setDistance(container, RedlockHooksModule, -Infinity)
        return new OuterHooks(container)
      },
      inject: [optional(ModulesContainer)],
    },
  ],
  exports: [OuterHooks],
})(RedlockHooksModule)

/** Comes first in the shutdown of Nest 10. */
export class RedlockShutdownHookModule {}

Module({
  imports: [RedlockHooksModule],
  providers: [
    {
      provide: Symbol('quorlock.beforeShutdown'),
      useFactory: (hooks: OuterHooks, container?: ModulesContainer): OnModuleDestroy => {
        setDistance(requireFromNest(container), RedlockShutdownHookModule, Infinity)
        return { onModuleDestroy: () => hooks.onModuleDestroy() }
      },
      inject: [OuterHooks, optional(ModulesContainer)],
    },
  ],
})(RedlockShutdownHookModule)

/** Nest computes the distances before it creates the providers, and sorts the modules only afterwards. */
function setDistance(container: ModulesContainer, type: Type, distance: number): void {
  for (const module of container.values()) {
    if (module.metatype === type) module.distance = distance
  }
}
