// One replica of a service with a job. It tells its parent whether it has run its tick or skipped it. If `busyFor` is not 0, its
// event loop is blocked while the job is due.

import { subscribe } from 'node:diagnostics_channel'
import { once } from 'node:events'
import { NestFactory } from '@nestjs/core'
import { ScheduleModule, SchedulerRegistry } from '@nestjs/schedule'
import type { AcquireMessage } from 'quorlock'
import { RedlockModule, RedlockService } from 'quorlock/nestjs'
import { DistributedCron } from 'quorlock/nestjs/schedule'
import { blockEventLoop, moduleOf, PATIENT } from './support.js'

const sendToParent = (what: string) => process.send?.(what)

class Digest {
  @DistributedCron('0 0 0 1 1 *', { name: 'digest', ttl: 500 })
  send() {
    sendToParent('sent')
  }
}

subscribe('quorlock:acquire', (message) => {
  if ((message as AcquireMessage).outcome === 'skipped') sendToParent('skipped')
})

async function main() {
  const [{ nodes }] = (await once(process, 'message')) as [{ nodes: string[] }]
  const imports = [ScheduleModule.forRoot(), RedlockModule.forRoot({ nodes, ...PATIENT })]
  const app = await NestFactory.createApplicationContext(moduleOf({ imports, providers: [Digest] }), { logger: false })
  const job = app.get(SchedulerRegistry).getCronJob('digest')
  await app.get(RedlockService, { strict: false }).connect({ timeout: 60_000 })
  sendToParent('ready')

  const [{ due, busyFor }] = (await once(process, 'message')) as [{ due: number; busyFor: number }]
  const at = new Date(due)
  const CronTime = job.cronTime.constructor as new (source: string) => typeof job.cronTime
  job.setTime(new CronTime(`${at.getSeconds()} ${at.getMinutes()} ${at.getHours()} * * *`))
  if (busyFor > 0) blockEventLoop(due + busyFor - Date.now())
}

main()
