// One access token for all instances of a service, fetched by only one of them.
// docs/recipes/token-refresh.md explains how it works.

import { Injectable } from '@nestjs/common'
import { RedlockService } from 'quorlock/nestjs'
import { DataSource } from 'typeorm'

/** Your client for the third-party API. */
export abstract class Partner {
  abstract newToken(signal: AbortSignal): Promise<{ token: string; expires: Date }>
  abstract profile(customer: string, token: string): Promise<{ status: number }>
}

@Injectable()
export class Tokens {
  private readonly refreshOnce: () => Promise<string>

  constructor(
    redlock: RedlockService,
    private readonly db: DataSource,
    private readonly partner: Partner,
  ) {
    // All waiting callers share one refresh, and its result or error.
    this.refreshOnce = redlock.batch('lock:token', 5000, async (callers) => {
      const token = await this.refresh()
      return callers.map(() => token)
    })
  }

  async token(): Promise<string> {
    return (await this.read()) ?? this.refreshOnce()
  }

  /** A token can expire on its way, so this retries once after a 401. */
  async profile(customer: string) {
    const token = await this.token()
    const reply = await this.partner.profile(customer, token)
    if (reply.status !== 401) return reply

    await this.db.query('DELETE FROM tokens WHERE token = $1', [token])
    return this.partner.profile(customer, await this.token())
  }

  private async read(): Promise<string | undefined> {
    const [row] = await this.db.query('SELECT token FROM tokens WHERE expires > now()')
    return row?.token
  }

  private async refresh(): Promise<string> {
    // Another instance may have refreshed it while this one waited.
    const current = await this.read()
    if (current) return current

    const timeout = AbortSignal.timeout(10_000)
    const { token, expires } = await this.partner.newToken(timeout)
    await this.db.query(
      `INSERT INTO tokens (id, token, expires) VALUES ('partner', $1, $2)
       ON CONFLICT (id) DO UPDATE SET token = $1, expires = $2
       WHERE tokens.expires < $2`,
      [token, expires],
    )
    return token
  }
}
