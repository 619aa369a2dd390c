import { Controller, Get, Param, Post } from '@nestjs/common'
import { InventoryService } from './inventory.service.js'

@Controller('products')
export class InventoryController {
  constructor(private readonly inventory: InventoryService) {}

  @Get()
  listProducts() {
    return this.inventory.listProducts()
  }

  @Post(':id/orders')
  placeOrder(@Param('id') id: string) {
    return this.inventory.placeOrder(id)
  }
}
