// The overtime of a call that needs a verdict. In overtime, the engine retries until the call has its lock or a quorum
// names the holder (crates/core/src/acquire/overtime.rs).
//
// A valid lock can be on too few nodes for that, because the others are down or have restarted, or because its holder
// uses another list of nodes. `tryWithLock` then fails at the end of its overtime. The other calls must be refused at
// once, so their overtime has several stages, and they count as refused if one and the same lock has been in their way
// at the end of two stages. A competing attempt does not last that long, since each has a new id.

import type { CallDetail, OvertimeConfig } from '../../src/binding/binding'
import type { LockRequest } from '../options/request'
import { getRetryPeriodMs, withWait } from '../options/retry'
import type { Settings } from '../options/settings'
import { parseLockValue } from '../storage/lock-value'

/** How long the stages last that come before the full period, in milliseconds. */
const SHORT_STAGES_MS = [10, 10]

/** Shared holders do not exclude each other, so they count as one. */
const SHARED = 'shared'

/** The value of `VoteDetail.vote` for a grant. */
const GRANTED = 0

export function getOvertime(request: LockRequest, settings: Settings): OvertimeConfig {
  const periodMs = getRetryPeriodMs(request, settings)

  // Only `tryWithLock` sits out an outage, unless it has already spent a wait of its own on that.
  if (request.method === 'tryWithLock') return { undecided: periodMs, outage: request.hasOwnWait ? 0 : periodMs }
  return { undecided: SHORT_STAGES_MS[request.earlierStages?.count ?? 0] ?? periodMs, outage: 0 }
}

/** Whether one lock has been in the call's way at the end of this stage and of the previous one, and may be valid. */
export function isStillBlocked({ earlierStages }: LockRequest, { native }: Settings, detail: CallDetail): boolean {
  const blockers = listBlockers(detail)
  const [lasting, ...further] = new Set(blockers.filter((blocker) => earlierStages?.blockers.includes(blocker)))
  if (lasting === undefined || further.length > 0) return false

  // The attempts of other calls may be in the way too. The lock then only counts if it may have a quorum without them.
  const rivalCount = blockers.filter((blocker) => blocker !== lasting).length
  const grantCount = detail.votes.filter(({ vote }) => vote === GRANTED).length
  const mayHaveQuorum = native.nodes.length - rivalCount - grantCount >= native.quorum
  return rivalCount === 0 || mayHaveQuorum || detail.hasYoungVoters
}

/** Returns the request for the next stage, or null if the one that has ended with `detail` was the last. */
export function getNextStage(request: LockRequest, settings: Settings, detail: CallDetail): LockRequest | null {
  const count = (request.earlierStages?.count ?? 0) + 1
  if (!request.needsVerdict || request.method === 'tryWithLock' || count > SHORT_STAGES_MS.length) return null

  const earlierStages = { count, attempts: detail.attempts, blockers: listBlockers(detail) }
  return { ...withWait(request, settings, 0), earlierStages }
}

/** Lists the lock that each refusing node has named. */
function listBlockers({ votes }: CallDetail): string[] {
  return votes.flatMap(({ holder }) => holder ?? []).map((value) => (parseLockValue(value)?.shared ? SHARED : value))
}
