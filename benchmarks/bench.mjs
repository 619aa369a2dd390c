// `npm run bench` measures quorlock and other libraries on real Redis servers, and writes the results into RESULTS.md.
//   npm run bench -- shards          runs one section, and writes only its results
//   npm run bench -- --quick         checks that the benchmarks work, and writes nothing
//   npm run bench -- --rows fencing  measures the rows of "features" that match a regular expression, and writes nothing

import { parseArgs } from 'node:util'
import { benchCrowds } from './crowds.mjs'
import { benchFeatures } from './features/section.mjs'
import { benchOrders } from './orders.mjs'
import { waitForQuietMachine } from './quiet.mjs'
import { benchQuorum } from './quorum.mjs'
import { benchShards } from './shards.mjs'

const sections = {
  orders: benchOrders,
  quorum: benchQuorum,
  shards: benchShards,
  crowds: benchCrowds,
  features: benchFeatures,
}

const { values, positionals } = parseArgs({
  options: { quick: { type: 'boolean', default: false }, rows: { type: 'string' } },
  allowPositionals: true,
})
const known = Object.keys(sections)
const unknown = positionals.find((name) => !known.includes(name))
if (unknown !== undefined) {
  console.error(`There is no section "${unknown}". Choose from: ${known.join(', ')}.`)
  process.exit(2)
}

const pattern = values.rows === undefined ? undefined : new RegExp(values.rows, 'i')
if (pattern && positionals.some((name) => name !== 'features')) {
  console.error('--rows only applies to the section "features".')
  process.exit(2)
}

const byDefault = pattern ? ['features'] : known
const writesResults = !values.quick && !pattern
for (const name of positionals.length > 0 ? positionals : byDefault) {
  if (writesResults) await waitForQuietMachine()
  await sections[name]({ isQuick: values.quick, pattern })
}
process.exit()
