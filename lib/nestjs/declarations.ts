// What the decorators record about their use, so that the application can check all of them at start-up (discovery.ts).

export type Declaration = LockedMethod | Job | Election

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

/** What `@WithLock` and `@TryWithLock` record about their method. */
export interface LockedMethod extends BaseDeclaration {
  kind: 'method'
  /** This changes the advice for a ttl above `maxTtl`. */
  holdForTtl: boolean
}

/** What `@DistributedCron` records about its method. */
export interface Job extends BaseDeclaration {
  kind: 'job'
  property: string | symbol
  name: string
  /** The lock that a run holds. */
  key: string
  maxHold: number
}

/** What `@LeaderElection` records about its class. */
export interface Election extends BaseDeclaration {
  kind: 'election'
  key: string
}
