// Code that asks for a fencing token must not go on with `undefined`, which Prisma takes for "no condition".

import { noFencingError } from '../errors/messages'

/**
 * A getter that throws would break Jest, which reads all getters of an object's prototypes to print a failed comparison.
 * A proxy at the end of the prototype chain has no property that anything could list.
 */
const WITHOUT_TOKEN = new Proxy(
  {},
  {
    get(target, name, receiver) {
      if (name === 'fencingToken') throw noFencingError()
      return Reflect.get(target, name, receiver)
    },
  },
)

/** Makes reading `fencingToken` throw for the objects of a base class, unless their subclass defines it. */
export function throwOnMissingToken({ prototype }: { prototype: object }): void {
  Object.setPrototypeOf(prototype, WITHOUT_TOKEN)
}
