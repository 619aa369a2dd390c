'use strict'

// Every JavaScript and TypeScript sample of the README and the documentation works as it stands.
//
// A sample is a complete file, which is compiled and run against real servers. If it begins with a comment such as
// `// orders.service.ts`, it is saved under that name, and the other samples of its page can import it. A line such as
// `console.log(…) // text` must print that text. A sample that only exports something proves little by being loaded,
// so it needs a driver that calls it: see run-sample.mjs.
//
// A stalled machine can exceed the default `nodeTimeout` and `connectTimeout`. The patient values are therefore added to
// `new Redlock({` and `RedlockModule.forRoot({`, unless the sample sets its own or is marked `redis-down`.
//
// An HTML comment above a sample changes how it is tested:
//
//   <!-- sample: redis-down -->       It runs with addresses at which no server listens.
//   <!-- sample: stderr PATTERN -->   It may print to stderr, which must match the regular expression.
//   <!-- sample: excerpt FILE -->     It is quoted from this file of the repository, which another test runs.
//   <!-- sample: tested-by FILE -->   This test file reads it from the page and runs it.
//
// To test only some pages, set QUORLOCK_TEST_PAGES to a regular expression such as `guide/locks`.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { before, after, describe, test } = require('node:test')
const ts = require('typescript')
const { compile } = require('../../../testbed/compilers')
const { getUnreachableUrls } = require('../../integration/fallback/unreachable-nodes')
const { Child } = require('../../../testbed/child')
const { useCluster } = require('../../../testbed/cluster')
const { withTimeout } = require('../../../testbed/wait')
const {
  root,
  listPages,
  readSamples,
  makeWorkspace,
  withNodes,
  withPatientTimeouts,
  getSamplePath,
  saveSample,
} = require('./samples')

/** Wider samples scroll sideways on the documentation site. */
const MAX_COLUMNS = 76

/** A page needs a database if it imports a client, or creates tables for a client that its driver passes in. */
const USES_POSTGRES = /from '(pg|typeorm|@nestjs\/typeorm|@mikro-orm\/core)'|^-- schema\.sql$/m

/** The pages whose samples run together with those of another page. */
const LINKED_PAGES = { 'docs/recipes/placing-orders.md': ['docs/nestjs/shutdown.md'] }

const selectedPages = listPages().filter((page) => page.match(process.env.QUORLOCK_TEST_PAGES ?? ''))
const samples = readSamples([...new Set(selectedPages.flatMap((page) => [page, ...(LINKED_PAGES[page] ?? [])]))])
const withDirective = (...names) => samples.filter(({ directive }) => names.includes(directive))
const programs = withDirective(undefined, 'redis-down', 'stderr')

// The README's sample imports the warehouse of the quick start, so it gets a copy in its own folder.
if (selectedPages.includes('README.md')) {
  const warehouse = readSamples(['docs/start/nestjs.md']).find(({ name }) => name === 'src/warehouse.ts')
  programs.push({ ...warehouse, page: 'README.md' })
}

const titleOf = ({ page, line, name }) => `${page}:${line} ${name ?? ''}`.trim()
const read = (file) => fs.readFileSync(path.join(root, file), 'utf8')

function readWithoutComments(file) {
  const source = ts.createSourceFile(file, read(file), ts.ScriptTarget.Latest)
  return ts.createPrinter({ removeComments: true }).printFile(source)
}

test('every "sample:" comment in the documentation uses a known directive', () => {
  const known = withDirective(undefined, 'redis-down', 'stderr', 'excerpt', 'tested-by')
  assert.deepEqual(samples.filter((sample) => !known.includes(sample)).map(titleOf), [])
})

test(`no sample in the documentation is wider than ${MAX_COLUMNS} columns`, () => {
  const isWide = ({ code }) => code.split('\n').some((line) => line.length > MAX_COLUMNS)
  assert.deepEqual(samples.filter(isWide).map(titleOf), [])
})

test('every code excerpt in the documentation matches the file that it quotes', () => {
  // Excerpts may be indented and wrapped differently, to fit the page.
  const normalize = (code) => code.replaceAll(/\s+|,(?=\s*[)\]}])/g, '')
  const isQuoted = ({ code, name, argument }) =>
    normalize(read(argument)).includes(normalize(name ? code.slice(code.indexOf('\n')) : code))
  assert.deepEqual(
    withDirective('excerpt')
      .filter((sample) => !isQuoted(sample))
      .map(titleOf),
    [],
  )
})

test('when a documentation page names a test file in a "tested-by" comment, that file refers to the page', () => {
  const isRead = ({ page, argument }) => argument.endsWith('.test.js') && readWithoutComments(argument).includes(page)
  assert.deepEqual(
    withDirective('tested-by')
      .filter((sample) => !isRead(sample))
      .map(titleOf),
    [],
  )
})

for (const [page, file] of [
  ['docs/recipes/token-refresh.md', 'examples/recipes/tables.sql'],
  ['docs/recipes/bullmq.md', '__test__/nestjs/app/recipes.test.ts'],
]) {
  test(`the CREATE TABLE statements in ${page} match those in ${file}`, () => {
    const listTables = (text) => text.replaceAll(/\s+/g, ' ').match(/CREATE TABLE .*?;/g) ?? []
    const [shown, tested] = [page, file].map(read).map(listTables)
    assert.notEqual(shown.length, 0)
    assert.deepEqual(
      shown.filter((table) => !tested.includes(table)),
      [],
    )
  })
}

describe('the code samples of the documentation', () => {
  const cluster = useCluster(3)
  const env = {
    NODE_TEST_CONTEXT: undefined, // otherwise a sample's test runner would report to ours
    NODE_OPTIONS: '--disable-warning=QUORLOCK_NO_SERVER',
  }
  let workspace
  let postgres

  before(async () => {
    workspace = makeWorkspace()
    assert.deepEqual(workspace.missing, [], 'The samples need these packages, which are not installed.')
    if (programs.some(({ page }) => USES_POSTGRES.test(read(page)))) {
      postgres = await require('../../integration/fallback/postgres').startPostgres()
    }

    const toHosts = (urls) => urls.map((url) => new URL(url).host)
    const unreachable = toHosts(await getUnreachableUrls())
    for (const sample of programs) {
      const isDown = sample.directive === 'redis-down'
      const code = isDown ? sample.code : withPatientTimeouts(sample.code)
      saveSample(workspace.folder, sample, withNodes(code, isDown ? unreachable : toHosts(cluster.urls)))
    }
    env.QUORLOCK_TEST_NODES = cluster.urls.join()
  })
  after(() => postgres?.stop())

  // JavaScript has no types to be strict about. TypeScript is strict, as in the template of `nest new`.
  const relaxed = ['--exactOptionalPropertyTypes', 'false', '--noUncheckedIndexedAccess', 'false']
  for (const [language, flags] of [
    ['js', ['--allowJs', '--checkJs', '--strict', 'false']],
    ['ts', ['--experimentalDecorators', '--emitDecoratorMetadata']],
  ]) {
    const files = programs.filter((sample) => sample.language === language).map(getSamplePath)
    if (files.length === 0) continue
    test(`all ${language === 'js' ? 'JavaScript' : 'TypeScript'} samples in the documentation compile`, () => {
      const options = { cwd: workspace.folder, skipLibCheck: true, flags: [...relaxed, ...flags], outDir: 'built' }
      compile('typescript-latest', files, options)
    })
  }

  for (const sample of programs) {
    const driver = findDriver(sample)
    if (!driver && isImported(sample)) continue

    test(`the sample at ${titleOf(sample)} runs as documented`, async (t) => {
      assert.ok(
        driver || !/^export /m.test(sample.code),
        `It exports something, so ${driverFileOf(sample)} must call it.`,
      )
      await cluster.all('FLUSHALL')
      const database = postgres && (await createDatabase(postgres, sample))

      const file = path.join(workspace.folder, 'built', getSamplePath(sample).replace(/ts$/, 'js'))
      const isTest = sample.code.includes("from 'node:test'")
      const child = new Child(isTest ? file : path.join(__dirname, 'run-sample.mjs'), {
        args: [file, ...(driver ? [driver, sample.name] : [])],
        env: { ...env, ...database, QUORLOCK_NODES: cluster.urls.join() },
        cwd: path.dirname(file),
      })
      t.after(() => child.stop())
      const { code, stdout, stderr } = await withTimeout(120_000, child.ended, titleOf(sample))

      assert.equal(code, 0, stdout + stderr)
      if (isTest) return assert.match(stdout, /pass [1-9]/)
      // On a busy machine, the package `cron` complains that its own timer was late.
      const complaints = stderr.replaceAll(/^\[Cron\] Missed execution deadline .*\n/gm, '')
      assert.match(complaints, sample.directive === 'stderr' ? new RegExp(sample.argument) : /^$/)
      const printed = [...sample.code.matchAll(/^ *console\.log\(.*\) \/\/ (.*)$/gm)].map(([, text]) => `${text}\n`)
      if (printed.length > 0) assert.equal(stdout, printed.join(''))
    })
  }
})

function driverFileOf({ page }) {
  return path.join(__dirname, 'drivers', page.replace(/^docs\//, '').replace(/\.md$/, '.mjs'))
}

/** Returns the page's driver file if it has a function for this sample. */
function findDriver(sample) {
  const file = driverFileOf(sample)
  if (sample.name && fs.existsSync(file) && fs.readFileSync(file, 'utf8').includes(`'${sample.name}'`)) return file
}

function isImported({ page, name }) {
  if (!name) return false
  const specifier = `/${path.basename(name).replace(/ts$/, 'js')}'`
  return programs.some((other) => other.page === page && other.code.includes(specifier))
}

let databases = 0

/** Gives a sample an empty database with the tables that its page creates, and returns the variables that lead there. */
async function createDatabase({ url }, { page }) {
  const text = read(page)
  if (!USES_POSTGRES.test(text)) return {}

  const { Client } = require('../../integration/fallback/postgres')
  const database = `sample_${++databases}`
  const admin = new Client(url)
  await admin.connect()
  await admin.query(`CREATE DATABASE ${database}`)
  await admin.end()

  const { host, port, user } = admin
  const client = new Client({ host, port, user, database })
  await client.connect()
  for (const [, sql] of text.matchAll(/^```sql\n(-- schema\.sql\n[\s\S]*?)^```$/gm)) await client.query(sql)
  await client.end()

  const DATABASE_URL = `postgres://${user}@${encodeURIComponent(host)}:${port}/${database}`
  return { PGHOST: host, PGPORT: port, PGUSER: user, PGDATABASE: database, DATABASE_URL }
}
