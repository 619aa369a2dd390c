// One replica of a service with a job. It sends a message when its tick is over. If `busyFor` is not 0, its event loop is blocked
// while the job is due.

import { once } from 'node:events'
import { NestFactory } from '@nestjs/core'
import { Cron, ScheduleModule, SchedulerRegistry } from '@nestjs/schedule'
import { OncePerTick, RedlockModule, RedlockService } from 'quorlock/nestjs'
import { blockEventLoop, moduleOf, PATIENT } from './support.js'

const sendToParent = (what: string) => process.send?.(what)

function reportEnd(_target: object, _name: string, descriptor: TypedPropertyDescriptor<() => Promise<void>>) {
  const method = descriptor.value
  descriptor.value = async function () {
    await method?.call(this)
    sendToParent('ended')
  }
}

let names: string[] = []

class Digest {
  @Cron('0 0 0 1 1 *', { name: 'digest' })
  @reportEnd
  @OncePerTick(() => names, { ttl: 500 })
  async send() {
    sendToParent('sent')
  }
}

async function main() {
  const [{ nodes, jobNames }] = (await once(process, 'message')) as [{ nodes: string[]; jobNames: string[] }]
  names = jobNames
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
