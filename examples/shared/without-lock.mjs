// What the web pages put in the place of RedlockService when a visitor switches the lock off.

import { randomUUID } from 'node:crypto'

/**
 * Runs the work at once, however many others are running. The services do not know of the switch, and may use any part of
 * their lock, so the work gets a whole `FencedLock`, which excludes nobody and cannot be lost.
 */
export const withoutLock = {
  async withLock(key, ttl, work) {
    const lock = {
      key,
      ttl,
      id: randomUUID(),
      permit: 0,
      attempts: 1,
      degraded: false,
      isHeld: true,
      remaining: ttl,
      signal: new AbortController().signal,
      // Only a real lock hands out increasing tokens. Here all requests have the same token, so none is ever stale.
      fencingToken: 0,
      extend: async () => lock,
      release: async () => 'released',
      [Symbol.asyncDispose]: async () => {},
    }
    return work(lock)
  },
}
