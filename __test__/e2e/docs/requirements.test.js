'use strict'

// The pages must agree with each other on the tested platforms, and with the tests on the minimum versions.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { test } = require('node:test')
const { compilers } = require('../../../testbed/compilers')
const { root } = require('./samples')

/** Returns a page without its line breaks. */
const read = (page) => fs.readFileSync(path.join(root, page), 'utf8').replaceAll(/\s+/g, ' ')
const installation = read('docs/start/installation.md')

for (const page of ['README.md', 'SECURITY.md', 'CHANGELOG.md']) {
  test(`${page} lists the tested platforms in the same words as the installation page`, () => {
    const [, sentence] = installation.match(/## What has been tested where (.+?\.) /)
    assert.ok(read(page).includes(sentence), sentence)
  })
}

test('the minimum TypeScript version in the documentation is the oldest one that the typings are tested with', () => {
  const { versionMajorMinor } = require(compilers[0])
  assert.equal(installation.match(/\| TypeScript \(optional\) \| (\S+) or later \|/)?.[1], versionMajorMinor)
})
