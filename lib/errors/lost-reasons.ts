// The reasons for which a held lock can be lost, as a list. types/lock.ts explains them.

import type { LostReason } from '../types'

export const LOST_REASONS: readonly Exclude<LostReason, 'released' | 'ticket'>[] = [
  'expired',
  'gone',
  'maxHold',
  'stalled',
  'revoked',
  'closed',
  'broken',
]

/** Whether a lock that was lost for this reason has run for all the time that its holder was promised. */
export function isExpiry(reason: LostReason | undefined): boolean {
  return reason === 'expired' || reason === 'maxHold' || reason === 'stalled'
}
