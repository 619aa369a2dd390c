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
