// Decides which of a key's locks `unlock` is meant to end, and explains it if the arguments do not single one out.
//
// Ending the wrong lock interrupts healthy work, so in case of doubt we choose none, and show the holders instead.

import { invalidArgRedacted } from '../errors/arguments'
import { validateInteger } from '../errors/validate'
import { loadNative } from '../runtime/load-native'
import { ID_DIGITS, REVOKED_ID } from '../storage/lock-value'
import { formatHeldBy, formatId, formatSharedHolders } from './key-messages'
import { type InspectedPermit, isSemaphore } from './keys'
import { formatDuration, formatTable, pluralize } from './print'

const LOCK_ID = new RegExp(`^[0-9a-f]{${ID_DIGITS}}$`)

export const ID_NOT_FOUND = 'No lock on this key has that id, so nothing was changed.'

/** What the operator has said about the lock, besides its key. The lock has to match all of it. */
export interface Selector {
  id: string | undefined
  permit: number | undefined
}

export type Choice = { lock: InspectedPermit } | { refusal: string }

/** Parses `--id` and `--permit`. An empty value, as from an unset shell variable, is an error too. */
export function parseSelector({ id, permit }: { id?: string; permit?: string }): Selector {
  if (id !== undefined && (!LOCK_ID.test(id) || id === REVOKED_ID)) {
    throw invalidArgRedacted(
      '--id',
      `be the id of a lock as list shows it, with ${ID_DIGITS} lowercase hexadecimal digits`,
    )
  }
  if (permit === undefined) return { id, permit }

  const number = permit.trim() === '' ? Number.NaN : Number(permit)
  return { id, permit: validateInteger('--permit', number, 0, loadNative().MAX_PERMITS - 1, { unit: '' }) }
}

/** Chooses among the taken permits of a key, of which there must be at least one. */
export function chooseLock(taken: InspectedPermit[], { id, permit }: Selector): Choice {
  const refuse = (reason: string) => ({ refusal: `${reason}\n${formatHolders(taken)}` })

  if (id === undefined && permit === undefined && isSemaphore(taken)) {
    return refuse('This key is a semaphore, so nothing was changed. Choose a holder with --id or --permit.')
  }

  // A failed attempt can leave the same id under another permit, on fewer nodes.
  const [lock] = taken
    .filter((candidate) => permit === undefined || candidate.permit === permit)
    .filter((candidate) => id === undefined || (candidate.sharedBy ?? [candidate]).some((holder) => holder.id === id))
    .sort((a, b) => b.nodeCount - a.nodeCount)

  if (lock === undefined) {
    if (id === undefined) return refuse(`Permit ${permit} is free, so nothing was changed. These are taken:`)
    return refuse(
      permit === undefined ? ID_NOT_FOUND : `Permit ${permit} does not have that id, so nothing was changed.`,
    )
  }

  // Readers have one value on each node between them, so they can only be revoked together.
  const otherReaderCount = (lock.sharedBy?.length ?? 1) - 1
  if (id !== undefined && otherReaderCount > 0) {
    return refuse(
      `That lock shares the key with ${pluralize(otherReaderCount, 'other')}, so nothing was changed.\n` +
        'Try again when it is the only holder, or leave out --id to force-release them all.',
    )
  }

  return { lock }
}

function formatHolders(taken: InspectedPermit[]): string {
  const [first] = taken
  if (taken.length === 1 && first?.sharedBy !== undefined) return formatSharedHolders(first.sharedBy)

  const header = ['PERMIT', 'HELD BY', 'FOR', 'TIME LEFT', 'ID']
  const rows = taken.map((lock) => [
    lock.permit,
    formatHeldBy(lock),
    formatDuration(lock.heldFor),
    formatDuration(lock.remaining),
    formatId(lock),
  ])

  const firstColumn = isSemaphore(taken) ? 0 : 1
  return formatTable(
    header.slice(firstColumn),
    rows.map((row) => row.slice(firstColumn)),
  )
}
