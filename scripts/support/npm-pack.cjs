'use strict'

// Arguments for `npm pack`, and a parser for its report, that work under npm 11 and 12.

/** The arguments of npm that pack what has been built, and print only the report. */
const packArguments = ['pack', '--json', '--ignore-scripts']

/**
 * The report on the one package that npm has packed: `{ filename, version, size, integrity, files }`. Up to version 11,
 * npm prints an array of reports, and from version 12 on, an object with the names of the packages as its keys.
 */
function parsePackReport(stdout) {
  const [report] = Object.values(JSON.parse(stdout))
  return report
}

module.exports = { packArguments, parsePackReport }
