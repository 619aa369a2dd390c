// Finds the classes that use a method decorator of another Nest package, without loading that package.

import type { InstanceWrapper } from '@nestjs/core/injector/instance-wrapper'

/** Returns the name of the first of these providers or controllers whose class has a method with this metadata. */
export function findClassWithMethod(wrappers: InstanceWrapper[], metadataKey: string): string | undefined {
  return wrappers.find(({ metatype }) => hasMethod(metatype?.prototype, metadataKey))?.metatype?.name
}

/** Searches the prototype chain. It reads property descriptors, so that none of the user's getters runs. */
function hasMethod(prototype: object | null | undefined, metadataKey: string): boolean {
  if (prototype === undefined || prototype === null || prototype === Object.prototype) return false

  const hasMetadata = ({ value }: PropertyDescriptor) =>
    typeof value === 'function' && Boolean(Reflect.getOwnMetadata?.(metadataKey, value))
  const descriptors = Object.values(Object.getOwnPropertyDescriptors(prototype))
  return descriptors.some(hasMetadata) || hasMethod(Object.getPrototypeOf(prototype), metadataKey)
}
