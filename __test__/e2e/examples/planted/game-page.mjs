// Opens the game's page, and tells the test where its database is, so that the test can plant faults there.

import { openGame } from '../../../../examples/game/stage/open.mjs'

for (const event of ['SIGTERM', 'disconnect']) process.on(event, () => process.exit())
process.send(await openGame(0))
