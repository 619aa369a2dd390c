'use strict'

// integration/cli/cluster.test.js compares the meaning of patterns with a real server.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { runInNewContext } = require('node:vm')
const { compileGlob } = require('../../dist/admin/glob')

test('a pattern with many asterisks is matched against a long key without blocking the process', () => {
  const key = `aaaaaab${'a'.repeat(500)}`
  // The timeout of a test cannot interrupt synchronous code.
  const matches = (pattern) =>
    runInNewContext('match()', { match: () => compileGlob(pattern)(key) }, { timeout: 10_000 })

  assert.equal(matches('*a*a*a*a*a*a*b*'), true)
  assert.equal(matches('*a*a*a*a*a*a*b'), false)
})

test('the parts of a pattern before and after an asterisk cannot match the same characters of a key', () => {
  assert.deepEqual(['aba', 'abba', 'ab-ba', 'xabba', 'abbax'].map(compileGlob('ab*ba')), [
    false,
    true,
    true,
    false,
    false,
  ])
})
