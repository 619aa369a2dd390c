import { Controller, Get, Module } from '@nestjs/common'
import { ApiOkResponse, ApiTags } from '@nestjs/swagger'
import { RedlockModule, RedlockService } from 'quorlock/nestjs'
import { LOCK_TTL_MS, settings } from '../settings.js'

@ApiTags('locks')
@Controller(['locks', 'test/locks'])
class LocksController {
  constructor(private readonly redlock: RedlockService) {}

  /** Reports only this process's locks. `npx quorlock list` shows those of all processes. */
  @Get('status')
  @ApiOkResponse({
    schema: { type: 'object' },
    description: 'the locks of this process, and the lock nodes as it sees them',
  })
  status() {
    const { nodes, waiting } = this.redlock.stats()
    return { pid: process.pid, waiting, nodes, locks: this.redlock.heldLocks() }
  }
}

@Module({
  imports: [
    RedlockModule.forRoot({
      nodes: settings.lockNodes,
      maxTtl: LOCK_TTL_MS, // a low maximum lets a restarted node vote again sooner
      fencing: true, // gives each lock a token, with which the warehouse refuses stale requests
      clientName: 'flash-sale',
    }),
  ],
  controllers: [LocksController],
})
export class LocksModule {}
