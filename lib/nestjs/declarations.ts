// What the decorators record about their use, so that the application can check all of them at start-up (discovery.ts).

import type { InstanceWrapper } from '@nestjs/core/injector/instance-wrapper'
import type { LockKey } from '../types'

export type Declaration = LockedMethod | Election

/** What all decorators record about their use. */
export interface BaseDeclaration {
  /** Names the decorator in messages, as in `@WithLock()`. */
  decorator: string
  /** Names the decorated method or class in messages, as in `OrdersService.place`. */
  where: string
  redlockName: string
  /** Undefined stands for the `defaultTtl` of the instance. */
  ttl: number | undefined
  /** Returns the current value of `WithLock.enabled`. */
  isEnabled(): boolean
}

/**
 * What a decorator records about a method that it has wrapped.
 *
 * The record is kept on the prototype of the method's class, where the application finds it at start-up (discovery.ts).
 * The application then checks that the Redlock exists and accepts the ttl, and that a job can run once per tick. The
 * wrapper itself does not read it.
 */
export interface LockedMethod extends BaseDeclaration {
  kind: 'method'
  property: string | symbol
  /** Undefined if a function computes the key for each call. */
  key: LockKey | undefined
  wait: number | undefined
  isOncePerTick: boolean
  /**
   * Whether the lock must last for its whole ttl, which changes the advice for a ttl above `maxTtl`. This is a function
   * because `@Cron` may be applied after our decorator.
   */
  needsWholeTtl(): boolean
}

/** What `@LeaderElection` records about its class. */
export interface Election extends BaseDeclaration {
  kind: 'election'
  key: string
}

/** A method with `@OncePerTick`, as one provider of the application has it. */
export interface TickMethod {
  declaration: LockedMethod
  provider: InstanceWrapper
  /** The prototype of the provider's object. */
  ownPrototype: object
  /** The prototype that declares the method, which may be that of a base class of the provider. */
  prototype: object
}
