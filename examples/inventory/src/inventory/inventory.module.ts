import { Module } from '@nestjs/common'
import { TypeOrmModule } from '@nestjs/typeorm'
import { InventoryController } from './inventory.controller.js'
import { InventoryService } from './inventory.service.js'
import { Order } from './order.entity.js'
import { Product } from './product.entity.js'

@Module({
  imports: [TypeOrmModule.forFeature([Order, Product])],
  controllers: [InventoryController],
  providers: [InventoryService],
})
export class InventoryModule {}
