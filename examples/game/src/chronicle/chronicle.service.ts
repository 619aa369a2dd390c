import { Injectable } from '@nestjs/common'
import { DistributedCron } from 'quorlock/nestjs/schedule'
import { DataSource } from 'typeorm'

const WRITE = `
  INSERT INTO chronicle (pid, line)
    SELECT $1, format('%s combats are over', count(*)) FROM combats WHERE turn = turns`

/** Writes a line every five seconds. Every process has this timer, but `@DistributedCron` lets only one of them run it. */
@Injectable()
export class ChronicleService {
  constructor(private readonly database: DataSource) {}

  @DistributedCron('*/5 * * * * *', { name: 'chronicle', ttl: 3000 })
  async write() {
    await this.database.query(WRITE, [process.pid])
  }
}
