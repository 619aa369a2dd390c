// Pays the players of a finished combat. This is a queued job, so it still happens if this process crashes. A single
// statement pays everybody or nobody, and the unique row for each reward makes it safe to retry.

import { type BeforeApplicationShutdown, Injectable, Logger, type OnModuleInit } from '@nestjs/common'
import { Interval } from '@nestjs/schedule'
import { PgBoss } from 'pg-boss'
import { DataSource, type EntityManager } from 'typeorm'
import { database } from '../database/database.js'
import { repeated } from '../database/errors.js'
import { settings } from '../settings.js'

const QUEUE = 'rewards'
const FAILED = 'rewards-failed'
const GOLD = 25

const PAY = `
  WITH paid AS (
    INSERT INTO rewards (combat_id, player_id, gold) SELECT combat_id, player_id, $2 FROM seats WHERE combat_id = $1
      ON CONFLICT DO NOTHING RETURNING player_id
  )
  UPDATE players SET gold = gold + $2, version = version + 1 FROM paid WHERE id = player_id`

@Injectable()
export class RewardsService implements OnModuleInit, BeforeApplicationShutdown {
  private readonly logger = new Logger(RewardsService.name)
  private readonly boss = new PgBoss({
    ...database.extra, // the same limits as all other connections
    ...{ connectionString: settings.databaseUrl, max: 3, schedule: false },
    ...{ superviseIntervalSeconds: 1, monitorIntervalSeconds: 1 }, // finds the jobs of a killed process
  })
  private paying?: Promise<void>

  constructor(private readonly database: DataSource) {
    this.boss.on('error', ({ message }) => this.logger.warn(`the queue: ${message}`))
  }

  async onModuleInit() {
    await this.boss.start()
    const retries = { retryLimit: 10, retryBackoff: true, expireInSeconds: 10 }
    await repeated(() => this.boss.createQueue(FAILED))
    await repeated(() => this.boss.createQueue(QUEUE, { ...retries, deadLetter: FAILED }))
  }

  async beforeApplicationShutdown() {
    await this.paying?.catch(() => {})
    await this.boss.stop()
  }

  /** Adds the job in the transaction of `manager`: either both happen, or neither. */
  async send(manager: EntityManager, combatId: number) {
    const db = { executeSql: async (text: string, values: unknown[]) => ({ rows: await manager.query(text, values) }) }
    await this.boss.send(QUEUE, { combatId }, { db })
  }

  /** Polls for jobs, and pays one batch at a time. */
  @Interval(500)
  async look() {
    if (this.paying) return
    this.paying = this.payAll()
    await this.paying.finally(() => {
      this.paying = undefined
    })
  }

  private async payAll() {
    for (const { id, data } of await this.boss.fetch<{ combatId: number }>(QUEUE, { batchSize: 10 })) {
      try {
        await repeated(() => this.database.query(PAY, [data.combatId, GOLD]))
        await this.boss.complete(QUEUE, id)
      } catch (error) {
        await this.boss.fail(QUEUE, id, error as Error)
      }
    }
  }
}
