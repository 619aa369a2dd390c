// `npm run example -- flash-sale` opens the sale in a browser, or runs the load test if it is given `--load`.

import { readOptions } from '../../shared/command.mjs'

const HELP = `Usage: npm run example -- flash-sale [options]

  --port <n>     where the page is (default 3000; if it is in use, any free one)

  --load         many buyers and faults, without a page
  --buyers <n>   how many come (default 1000)
  --items <n>    how many there are to buy (default 500)`

// With fewer buyers than items the sale would not end.
const numbers = { port: [3000, 0, 65_535], items: [500, 10, 5000], buyers: [1000, 'items', 5000] }
const options = readOptions(HELP, numbers, ['load'])

// Import these lazily, so that `--help` works before the dependencies are installed.
if (options.load) {
  process.exitCode = await (await import('./load.mjs')).runLoad(options)
} else {
  console.log('Starting three lock servers, a database and three processes ...')
  await (await import('../stage/open.mjs')).openShop(options.port)
}
