// Parses the options of the commands that start the examples, and handles Ctrl-C and a closed terminal.

import { parseArgs } from 'node:util'
import { exitOnInterruption } from '../../testbed/interruption.js'

/**
 * Parses the command line. Exits after printing the help, or if an option is invalid.
 *
 * @param {string} help what `--help` prints
 * @param {Record<string, [number, number | string, number]>} numbers for each option, its default, the smallest value, and the
 * largest one. The smallest value may be that of an earlier option, by its name
 * @param {string[]} flags the options without a value
 */
export function readOptions(help, numbers, flags) {
  exitOnInterruption()

  const options = { help: { type: 'boolean', short: 'h' } }
  for (const name of flags) options[name] = { type: 'boolean' }
  for (const name of Object.keys(numbers)) options[name] = { type: 'string' }
  try {
    const { values } = parseArgs({ options })
    if (values.help) {
      console.log(help)
      process.exit()
    }
    for (const [name, [usual, smallest, to]] of Object.entries(numbers)) {
      const [value, from] = [Number(values[name] ?? usual), values[smallest] ?? smallest]
      if (!Number.isInteger(value) || value < from || value > to) {
        throw new RangeError(`--${name} must be a whole number from ${from} to ${to}, not ${values[name] ?? usual}`)
      }
      values[name] = value
    }
    return values
  } catch (error) {
    console.error(`${error.message}\n\n${help}`)
    process.exit(2)
  }
}
