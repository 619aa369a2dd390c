// A call that the addon has accepted, and whose completion the client awaits.

import type { LockRequest } from '../options/request'
import type { AbortSignalLike, AbortSubscriber } from '../runtime/abort-listeners'
import type { LockKey } from '../types'
import type { ResolverOwner, Settle } from './resolvers'

/** Contention rejects a call of the kind `acquire`, whereas it resolves one of the kind `try` with a `Refusal`. */
export type OperationKind = 'acquire' | 'try' | 'connect' | 'inspect'

/** What a call was trying to do, as error messages put it. */
export const OPERATION_NAMES = { acquire: 'lock', try: 'lock', connect: 'connect', inspect: 'inspect' } as const

export type Operation = (typeof OPERATION_NAMES)[OperationKind]

/** A call that waits for its completion. Its fields use `declare`, so that each is written only once. */
export class Call implements AbortSubscriber, ResolverOwner {
  declare readonly kind: OperationKind
  /** Undefined only for `connect`. */
  declare readonly key: LockKey | undefined
  /** The TTL of the lock, or the timeout of `connect`, in milliseconds. */
  declare readonly ttl: number
  declare resolve: Settle
  declare reject: Settle
  /** Null for a query. */
  declare readonly request: LockRequest | null
  /** Whether the call was already rejected by its signal or by `close()`, so that nobody awaits its completion. */
  declare abandoned: boolean
  /** When the first call of the same turn was made, by the client's clock. */
  declare startedAt: number
  declare signal: AbortSignalLike | null

  constructor(kind: OperationKind, key: LockKey | undefined, ttl: number, request: LockRequest | null) {
    this.kind = kind
    this.key = key
    this.ttl = ttl
    this.request = request
    this.abandoned = false
    this.startedAt = 0
    this.signal = null
  }

  setResolvers(resolve: Settle, reject: Settle): void {
    this.resolve = resolve
    this.reject = reject
  }
}

/** Whether the call only asks the nodes something, as opposed to acquiring a lock. */
export function isQuery({ kind }: Call): boolean {
  return kind === 'connect' || kind === 'inspect'
}
