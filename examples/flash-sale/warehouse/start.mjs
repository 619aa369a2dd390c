// Starts the warehouse, and then the shop.

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Application } from '../../shared/application.mjs'
import { startService } from '../../shared/service.mjs'

/** Takes the options of `startService`, and `workMs`: how long the warehouse works on a request. */
export async function startShop({ workMs = 20, env, ...options }) {
  const FOLDER = mkdtempSync(join(tmpdir(), 'warehouse-'))
  process.on('exit', () => rmSync(FOLDER, { recursive: true, force: true }))
  const main = join(import.meta.dirname, 'main.mjs')
  const warehouse = new Application(main, { HOST: '127.0.0.1', FOLDER, WORK_MS: workMs })
  await warehouse.launch()
  const WAREHOUSE_URL = warehouse.url
  const service = await startService({ ...options, env: { WAREHOUSE_URL, ...env } })
  const close = () => service.close().finally(() => warehouse.stop())
  return { ...service, warehouse, env: { ...service.env, WAREHOUSE_URL }, close }
}
