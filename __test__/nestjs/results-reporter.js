'use strict'

// A reporter for node:test that writes the result of each test as a line of JSON, so that suite.js can tell which of the
// files in a shared process has failed.

const path = require('node:path')
const { inspect } = require('node:util')

module.exports = async function* reportResults(events) {
  for await (const { type, data } of events) {
    if (type !== 'test:pass' && type !== 'test:fail') continue

    const result = { file: path.basename(data.file ?? ''), title: data.name }
    if (type === 'test:fail') result.problem = inspect(data.details.error.cause ?? data.details.error)
    else if (data.skip) result.problem = 'The test was skipped.'

    yield `${JSON.stringify(result)}\n`
  }
}
