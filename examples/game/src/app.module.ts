import { Module } from '@nestjs/common'
import { ScheduleModule } from '@nestjs/schedule'
import { TypeOrmModule } from '@nestjs/typeorm'
import { RedlockModule } from 'quorlock/nestjs'
import { RedlockMetricsModule } from 'quorlock/nestjs/metrics'
import { MetricsModule } from 'shared-nest/metrics.module'
import { ChronicleService } from './chronicle/chronicle.service.js'
import { CombatsModule } from './combats/combats.module.js'
import { database } from './database/database.js'
import { HealthModule } from './health/health.module.js'
import { PlayersModule } from './players/players.module.js'
import { LOCK_TTL_MS, settings } from './settings.js'
import { TreasuryModule } from './treasury/treasury.module.js'
import { ZonesService } from './zones/zones.service.js'

@Module({
  imports: [
    // The global module that starts first shuts down last, so the locks close before the database does.
    TypeOrmModule.forRoot({ ...database }),
    RedlockModule.forRoot({ nodes: settings.lockNodes, maxTtl: LOCK_TTL_MS, clientName: 'game' }),
    ScheduleModule.forRoot(),
    CombatsModule,
    TreasuryModule,
    PlayersModule,
    HealthModule,
    MetricsModule,
    // Label metrics by the kind of key, such as lock:combat, because a label for each combat would be too many.
    RedlockMetricsModule.forRoot({
      keyClass: (key) => /^lock:(combat|treasury|turns)\b/.exec(String(key))?.[0] ?? 'other',
    }),
  ],
  providers: [ZonesService, ChronicleService],
})
export class AppModule {}
