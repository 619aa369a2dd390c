'use strict'

// Arguments for `npm pack`, and a parser for its report, that work under npm 10, 11 and 12.

/**
 * The arguments of npm that pack what has been built, and print only the report. npm 10 runs `prepare` in spite of
 * `--ignore-scripts`, and would print the script's output before the report.
 */
const packArguments = ['pack', '--json', '--ignore-scripts', '--foreground-scripts=false']

/**
 * The report on the one package that npm has packed: `{ filename, version, size, integrity, files }`. Up to version 11,
 * npm prints an array of reports, and from version 12 on, an object with the names of the packages as its keys.
 */
function parsePackReport(stdout) {
  const [report] = Object.values(JSON.parse(stdout))
  return report
}

module.exports = { packArguments, parsePackReport }
