import { Module } from '@nestjs/common'
import { ConfigModule, ConfigService } from '@nestjs/config'
import { TypeOrmModule } from '@nestjs/typeorm'
import { RedlockModule } from 'quorlock/nestjs'
import { InventoryModule } from './inventory/inventory.module.js'

@Module({
  imports: [
    ConfigModule.forRoot({ isGlobal: true }),
    TypeOrmModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        type: 'postgres',
        url: config.getOrThrow<string>('DATABASE_URL'),
        autoLoadEntities: true,
      }),
    }),
    RedlockModule.forRootAsync({
      inject: [ConfigService],
      useFactory: (config: ConfigService) => ({
        nodes: config.getOrThrow<string>('REDIS_NODES').split(','),
        // Without Redis, a lock only excludes calls in the same process.
        // That is safe here because of the row lock.
        fallback: 'local',
      }),
    }),
    InventoryModule,
  ],
})
export class AppModule {}
