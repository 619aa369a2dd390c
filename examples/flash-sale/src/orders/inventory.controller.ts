import { Body, Controller, Get, Headers, HttpCode, Param, Post } from '@nestjs/common'
import { ApiHeader, ApiOkResponse, ApiProperty, ApiTags } from '@nestjs/swagger'
import { ArrayMaxSize, ArrayMinSize, ArrayUnique, IsInt, Matches, Max, Min } from 'class-validator'
import { RedlockService } from 'quorlock/nestjs'
import { LOCK_TTL_MS } from '../settings.js'
import { checkKey, NAME, PIPE } from './orders.controller.js'
import { keyOf, WarehouseService } from './warehouse.service.js'

export class ProductName {
  @ApiProperty({ example: 'shirt' })
  @Matches(NAME)
  productId!: string
}

class Delivery {
  @ApiProperty({ example: ['S', 'M'] })
  @ArrayMinSize(1)
  @ArrayMaxSize(100)
  @ArrayUnique()
  @Matches(NAME, { each: true })
  variants!: string[]

  @ApiProperty({ example: 100, description: 'how many more there are of each' })
  @IsInt()
  @Min(1)
  @Max(1_000_000)
  quantity!: number
}

class Stock extends ProductName {
  @ApiProperty({ type: 'object', additionalProperties: { type: 'integer' }, example: { S: 100, M: 100 } })
  stock!: Record<string, number>
}

@ApiTags('inventory')
@Controller('inventory')
export class InventoryController {
  constructor(
    private readonly redlock: RedlockService<true>,
    private readonly warehouse: WarehouseService,
  ) {}

  @Get(':productId')
  @ApiOkResponse({ type: Stock })
  async one(@Param(PIPE) { productId }: ProductName): Promise<Stock> {
    return { productId, stock: await this.warehouse.stock(productId) }
  }

  /** A delivery changes the stock too, so it needs the same lock as the orders. */
  @Post(':productId')
  @HttpCode(200)
  @ApiHeader({ name: 'Idempotency-Key', required: true, description: 'the same key again changes nothing' })
  @ApiOkResponse({ type: Stock, description: 'the stock afterwards' })
  async deliver(
    @Headers('idempotency-key') header: string | undefined,
    @Param(PIPE) { productId }: ProductName,
    @Body(PIPE) { variants, quantity }: Delivery,
  ): Promise<Stock> {
    const id = checkKey(header)
    const add = async (variant: string) => {
      const item = { productId, variant }
      await this.redlock.withLock(keyOf(item), LOCK_TTL_MS, (lock) =>
        this.warehouse.book(item, { [id]: -quantity }, lock),
      )
    }
    await Promise.all(variants.map(add))
    return this.one({ productId })
  }
}
