// Starts the elections of an application after all its other bootstrap hooks, and ends them before all its other
// shutdown hooks. An application that fails to start therefore never leads, and a leader never finds its connections
// closed.
//
// Nest has no hook for either moment. It calls each hook for one module after the other, in descending order of the
// modules' `distance` from the root, so the two modules in this file give themselves the extreme distances. Nest 11 and
// 12 reverse that order at shutdown whereas Nest 10 does not, which is why both modules end the elections.
//
// `distance` is a public property, but Nest's manual does not mention it. If Nest ever ignored it, the hooks would
// still run, only in the ordinary order.

import { Module, type OnApplicationBootstrap, type OnModuleDestroy, type Type } from '@nestjs/common'
import { ModulesContainer } from '@nestjs/core'
import type { Candidate } from './candidate'
import { validateJobNames } from './discovery'

/** The candidates of one application, on all of its Redlocks. */
export class Elections implements OnApplicationBootstrap, OnModuleDestroy {
  readonly #container: ModulesContainer
  readonly #candidates: Candidate[] = []

  constructor(container: ModulesContainer) {
    this.#container = container
  }

  add(candidates: readonly Candidate[]): void {
    this.#candidates.push(...candidates)
  }

  onApplicationBootstrap(): void {
    // This is the last reason for which the start can fail, because the scheduler registers its jobs in the same hook.
    validateJobNames(this.#container)

    for (const candidate of this.#candidates) candidate.start()
  }

  async onModuleDestroy(): Promise<void> {
    await Promise.allSettled(this.#candidates.map((candidate) => candidate.stop()))
  }
}

/** Comes last at start-up, and first in the shutdown of Nest 11 and 12. */
export class RedlockElectionsModule {}

Module({
  providers: [
    {
      provide: Elections,
      useFactory: (container: ModulesContainer) => {
        setDistance(container, RedlockElectionsModule, -Infinity)
        return new Elections(container)
      },
      inject: [ModulesContainer],
    },
  ],
  exports: [Elections],
})(RedlockElectionsModule)

/** Comes first in the shutdown of Nest 10. */
export class RedlockElectionsShutdownModule {}

Module({
  imports: [RedlockElectionsModule],
  providers: [
    {
      provide: Symbol('quorlock.endElections'),
      useFactory: (container: ModulesContainer, elections: Elections): OnModuleDestroy => {
        setDistance(container, RedlockElectionsShutdownModule, Infinity)
        return { onModuleDestroy: () => elections.onModuleDestroy() }
      },
      inject: [ModulesContainer, Elections],
    },
  ],
})(RedlockElectionsShutdownModule)

/** Nest computes the distances before it creates the providers, and sorts the modules only afterwards. */
function setDistance(container: ModulesContainer, type: Type, distance: number): void {
  for (const module of container.values()) {
    if (module.metatype === type) module.distance = distance
  }
}
