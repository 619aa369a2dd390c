// Locks a product and one of its variants. Acquire the two in the same order everywhere, or calls can deadlock.
// docs/guide/read-write-locks.md explains how it works.

import { ConflictException, Injectable } from '@nestjs/common'
import { currentLock, WithLock } from 'quorlock/nestjs'
import { DataSource } from 'typeorm'

@Injectable()
export class ProductService {
  constructor(private readonly db: DataSource) {}

  /** One sale at a time for each variant, and none during a restock. */
  @WithLock((variant: string) => `lock:variant:${variant}`, { ttl: 5000 })
  @WithLock((_: string, product: string) => `lock:product:${product}`, {
    ttl: 5000,
    shared: true,
    // Stop waiting for the product if the variant's lock is lost.
    signal: () => currentLock()?.signal,
  })
  async sell(variant: string, _product: string) {
    const [{ stock }] = await this.db.query('SELECT stock FROM variants WHERE id = $1', [variant])
    if (stock <= 0) throw new ConflictException('sold out')

    currentLock()?.signal.throwIfAborted()
    await this.db.query('UPDATE variants SET stock = stock - 1 WHERE id = $1', [variant])
  }

  /** Without the lock, this would overwrite sales made while it counts. */
  @WithLock((product: string) => `lock:product:${product}`, { ttl: 5000 })
  async restock(product: string, count: (variant: string) => Promise<number>) {
    const variants = await this.db.query('SELECT id FROM variants WHERE product = $1', [product])
    for (const { id } of variants) {
      const stock = await count(id)
      currentLock()?.signal.throwIfAborted()
      await this.db.query('UPDATE variants SET stock = $2 WHERE id = $1', [id, stock])
    }
  }
}
