// Checks the published types with each supported TypeScript version, in a consumer that imports the package by name.
// The tests in __test__/e2e/package repeat the check with the packed package and every module setting.

import { join } from 'node:path'
import matrix from '../testbed/compilers.js'
import { root } from './support/addon.mjs'

const consumer = join(root, '__test__/e2e/package/consumer')

const programs = ['import.mts', 'require.cts', 'provider.mts', 'metrics.mts', 'testing.mts', 'fallback.mts']
const withThirdPartyTypes = ['postgres.mts'] // uses types of other packages, which are not checked here

for (const compiler of matrix.compilers) {
  try {
    matrix.compile(compiler, programs, { cwd: consumer })
    matrix.compile(compiler, withThirdPartyTypes, { cwd: consumer, skipLibCheck: true })
    console.log(`✔ ${compiler}`)
  } catch (error) {
    console.log(`✖ ${error.message}`)
    process.exitCode = 1
  }
}
