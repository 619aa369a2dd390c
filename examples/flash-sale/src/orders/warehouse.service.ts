import { Injectable } from '@nestjs/common'
import { Refusal } from 'shared-nest/refusals/refusal'
import { settings } from '../settings.js'
import { type Held, staleToken } from './fencing.js'

export type Item = { productId: string; variant: string }

export const keyOf = ({ productId, variant }: Item) => `lock:item:${productId}:${variant}`

const LIMIT_MS = 5000

/**
 * The client of the warehouse service. The warehouse cannot join our transactions, and miscounts if it gets two
 * requests for an item at once, so `book()` may only be called while holding the item's lock.
 */
@Injectable()
export class WarehouseService {
  /** Resolves with the stock of each variant. */
  stock(productId: string) {
    return this.ask(productId)
  }

  /**
   * Books a quantity under each id. Repeating an id has no effect, except that a quantity of 0 cancels its booking. A
   * negative quantity is a delivery. Resolves with the stock that was left after each booking, and omits the ids that
   * are not booked. Rejects if a later holder of the lock has reached the warehouse.
   */
  async book({ productId, variant }: Item, quantities: Record<string, number>, { signal, fencingToken }: Held) {
    // The request does not get the signal, because aborting it would not keep the warehouse from booking.
    signal.throwIfAborted()

    const headers = { 'fencing-token': String(fencingToken) }
    return this.ask(`${productId}/${variant}`, { method: 'POST', headers, body: JSON.stringify(quantities) })
  }

  private async ask(path: string, request: RequestInit = {}): Promise<Record<string, number>> {
    const { status, text } = await this.send(path, request)
    if (status === 409) throw staleToken()
    if (status !== 200) throw new Error(`the warehouse answered with status ${status}: ${text}`)
    return JSON.parse(text)
  }

  /** Giving up on a request does not stop it, so the warehouse may still work on it after we have released the lock. */
  private async send(path: string, request: RequestInit) {
    const limited = { ...request, signal: AbortSignal.timeout(LIMIT_MS) }
    try {
      const response = await fetch(`${settings.warehouseUrl}/${path}`, limited)
      return { status: response.status, text: await response.text() }
    } catch (cause) {
      throw new Refusal(503, 'WAREHOUSE_UNAVAILABLE', 'Please try again in a moment.', 1, { cause })
    }
  }
}
