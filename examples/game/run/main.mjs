// `npm run example -- game` opens the game in a browser, or runs the load test if it is given `--load`.

import { join } from 'node:path'
import { readOptions } from '../../shared/command.mjs'

const MAIN = join(import.meta.dirname, '../dist/main.js')
const HELP = `Usage: npm run example -- game [options]

  --port <n>       where the page is (default 3000; if it is in use, any free one)

  --load           1,000 players and faults, without a page
  --patience <n>   how many times longer than on a quiet machine things may take (default 1, in CI 20)`

const numbers = { port: [3000, 0, 65_535], patience: [process.env.CI ? 20 : 1, 1, 100] }
const options = readOptions(HELP, numbers, ['load'])

// Import these lazily, so that `--help` works before the dependencies are installed.
if (options.load) {
  process.exitCode = await (await import('./load.mjs')).runLoad(MAIN, options)
} else {
  console.log('Starting three lock servers, a database and three processes ...')
  await (await import('../stage/open.mjs')).openGame(options.port)
}
