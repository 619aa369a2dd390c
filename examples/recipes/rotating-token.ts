// OAuth tokens for each tenant, where a refresh token works only once.
// docs/recipes/token-refresh.md explains how it works.

import { Injectable, UnauthorizedException } from '@nestjs/common'
import type { Lock } from 'quorlock'
import { RedlockService } from 'quorlock/nestjs'
import { DistributedCron } from 'quorlock/nestjs/schedule'
import { DataSource } from 'typeorm'

export abstract class OAuthClient {
  /**
   * Resolves with null for `invalid_grant`. For other errors, throw
   * `new Error(error.message)`, or Nest may log the request's tokens.
   */
  abstract refresh(
    refreshToken: string,
    signal: AbortSignal,
  ): Promise<{ access: string; refresh: string; expires: Date } | null>
}

@Injectable()
export class RotatingTokens {
  private readonly refreshOnce: (tenant: string) => Promise<string>

  constructor(
    redlock: RedlockService,
    private readonly db: DataSource,
    private readonly oauth: OAuthClient,
  ) {
    this.refreshOnce = redlock.batch(
      (tenant: string) => `lock:token:${tenant}`,
      5000,
      async (tenants, lock) => {
        // A batch has one key, so all its items name the same tenant.
        const access = await this.refresh(tenants[0] as string, lock)
        return tenants.map(() => access)
      },
    )
  }

  async accessToken(tenant: string): Promise<string> {
    const [valid] = await this.db.query(
      `SELECT access FROM connections
       WHERE tenant = $1 AND expires > now()`,
      [tenant],
    )
    return valid?.access ?? this.refreshOnce(tenant)
  }

  /** After a 401, call this and repeat the request. */
  async expire(tenant: string, access: string) {
    await this.db.query(
      `UPDATE connections SET expires = now()
       WHERE tenant = $1 AND access = $2`,
      [tenant, access],
    )
  }

  /** Repeats refreshes that were cut short, within the grace period. */
  @DistributedCron('*/5 * * * * *', { name: 'tokens', ttl: 4000 })
  async finishRefreshes() {
    const marked: { tenant: string }[] = await this.db.query('SELECT tenant FROM connections WHERE refreshing')
    await Promise.all(
      marked.map(({ tenant }) =>
        // The whole error of an HTTP client may contain the tokens.
        this.accessToken(tenant).catch((error) => console.error(error.stack)),
      ),
    )
  }

  private async refresh(tenant: string, lock: Lock): Promise<string> {
    // Checks the token again, and marks the row if it has expired.
    const [[old]] = await this.db.query(
      `UPDATE connections SET refreshing = expires <= now()
       WHERE tenant = $1 RETURNING *`,
      [tenant],
    )
    if (!old) throw new UnauthorizedException('connect your account')
    if (!old.refreshing) return old.access

    // After a long pause, the next holder may have used this token.
    lock.signal.throwIfAborted()
    const timeout = AbortSignal.timeout(10_000)
    const next = await this.oauth.refresh(old.refresh, timeout)

    // Both writes name the old token, so they never change a newer row.
    if (!next) {
      await this.db.query('DELETE FROM connections WHERE tenant = $1 AND refresh = $2', [tenant, old.refresh])
      throw new UnauthorizedException('connect your account again')
    }
    await this.db.query(
      `UPDATE connections
       SET access = $3, refresh = $4, expires = $5, refreshing = false
       WHERE tenant = $1 AND refresh = $2`,
      [tenant, old.refresh, next.access, next.refresh, next.expires],
    )
    return next.access
  }
}
