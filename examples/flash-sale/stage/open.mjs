// Starts the shop and its web page. This process serves the page, so that it stays up when a shop process is killed.

import { join } from 'node:path'
import { openStage, tellLauncher } from '../../shared/stage.mjs'
import { startShop } from '../warehouse/start.mjs'
import { Machines } from './machines.mjs'
import { Sale } from './sale.mjs'

/** The warehouse is slowed down, because the sale would otherwise be over before a visitor could break anything. */
const WORK_MS = 750

export async function openShop(port) {
  const main = join(import.meta.dirname, 'process.mjs')
  const service = await startShop({ main, processes: 3, workMs: WORK_MS, env: { NODE_ENV: 'test' } })
  const { nodes, applications, warehouse } = service
  const machines = new Machines([
    ...nodes.map((target, i) => ({ kind: 'server', name: `Lock server ${'ABC'[i]}`, target })),
    ...applications.map((target, i) => ({ kind: 'process', name: `Shop process ${i + 1}`, target })),
    { kind: 'warehouse', name: 'Warehouse', target: warehouse },
  ])
  const sale = await Sale.open({ service, machines })
  const url = await openStage({
    page: new URL('../page/', import.meta.url),
    port,
    look: () => sale.look(),
    actions: {
      buy: ({ buyers }) => sale.press(() => (buyers === 1 ? sale.sendOne() : sale.sendCrowd())),
      open: (rules) => sale.press(() => sale.restart(rules)),
      restock: () => sale.restock(),
      change: ({ name, state }) => machines.change(name, state),
    },
  })
  console.log(`
Open ${url}, send the buyers, and break something.

The shop itself: ${applications[0].url}/api/docs
Ctrl-C ends everything.`)
  tellLauncher({ url, env: service.env, api: applications[0].url })
}
