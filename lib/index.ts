// The main entry. It loads the native addon right away, so that a missing binary is reported on import and not at the
// first lock. index.d.ts is generated from this file, and lists the declarations in the order in which they appear
// here.

import { loadNative } from './runtime/load-native'

loadNative()

export { Redlock } from './redlock'

// The classes from which it inherits its methods

export type { BaseLockProvider } from './calls/base-lock-provider'
export type { BaseRedlock } from './redlock'

// Locking with a fallback

export { FallbackLock } from './fallback/fallback-lock'

// Errors

export {
  isLockError,
  LockContendedError,
  LockError,
  LockLostError,
  QuorumUnavailableError,
  RedlockClosedError,
} from './errors/classes'

// Options

export type {
  AcquireOptions,
  BatchOptions,
  ClientOptions,
  CloseOptions,
  ConnectOptions,
  CreateLockOptions,
  HostOptions,
  LockKey,
  NodeOptions,
  NodeSource,
  RedisClient,
  RedlockOptions,
  TlsOptions,
  WithFencing,
  WithLockOptions,
} from './types'

// Locks

export type {
  DistributedLock,
  FencedDistributedLock,
  FencedLock,
  Lock,
  LockOf,
  LockProvider,
  LostReason,
  ReleaseResult,
  TransferableLock,
} from './types'

// Fallbacks

export type { Fallback } from './fallback/fallback-lock'

// The details of errors, and the state of nodes and locks

export type { LockErrorDetails } from './errors/classes'
export type { ElectionStats, FoundLock, HeldLock, Inspection, NodeStats, Stats, Vote, VoteCode } from './types'

// Events and diagnostics channels

export type {
  AcquireMessage,
  DiagnosticsMessages,
  LostMessage,
  NodeMessage,
  RedlockEvents,
  ReleaseMessage,
} from './events/types'
