import { Module } from '@nestjs/common'
import { TypeOrmModule } from '@nestjs/typeorm'
import { RedlockMetricsModule } from 'quorlock/nestjs/metrics'
import { MetricsModule } from 'shared-nest/metrics.module'
import { database } from './database/database.js'
import { HealthModule } from './health.module.js'
import { LocksModule } from './locks/locks.module.js'
import { OrdersModule } from './orders/orders.module.js'
import { settings } from './settings.js'
import { TestingController } from './testing.controller.js'

@Module({
  imports: [
    // The global module that starts first shuts down last, so the locks close before the database does.
    TypeOrmModule.forRoot({ ...database }),
    LocksModule,
    OrdersModule,
    HealthModule,
    MetricsModule,
    // Label metrics by the kind of key, such as lock:item, because a label for each product would be too many.
    RedlockMetricsModule.forRoot({ keyClass: (key) => (String(key).startsWith('lock:item:') ? 'lock:item' : 'other') }),
  ],
  controllers: settings.isTest ? [TestingController] : [],
})
export class AppModule {}
