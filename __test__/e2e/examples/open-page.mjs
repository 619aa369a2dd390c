// Opens the flash sale's page, and tells the parent process where the page and the servers are.

import { openShop } from '../../../examples/flash-sale/stage/open.mjs'

process.once('disconnect', () => process.exit())
const { url, service } = await openShop(0)
process.send({ url, env: service.env })
