// Tests the shell commands in the documentation. CI runs each command exactly as it is written, and checks that it does
// what the page says.

import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { freePort } from '../../testbed/ports.js'
import { startPostgres } from '../../testbed/postgres.mjs'
import { RedisServer } from '../../testbed/redis-server.js'
import { root } from './addon.mjs'
import { runCommand } from './command.mjs'
import { startRegistry } from './registry.mjs'
import { StageError } from './stages.mjs'

const runTimeoutMs = 10 * 60_000

// The commands of examples/inventory run outside the repository, so __test__/e2e/examples/inventory.test.js covers it.
const examples = ['flash-sale', 'game'].map((name) => `examples/${name}/README.md`)
const pages = ['README.md', 'CONTRIBUTING.md', ...examples]

/** The commands that CI does not run. */
const excluded = [
  /^docker |@localhost:5433/, // need Docker, or the servers that it has started
  /^npm (version|trust) |scripts\/release/, // publish
  /^npm run ci/, // is CI itself
  /^npm start$|localhost:3000\/orders/, // __test__/e2e/docs/first-sample.test.js does that
  /^npm run (test:\w+|coverage)/, // runs tests that other stages run, too
  /^QUORLOCK_TEST_NEST_FILES=/, // likewise
  /^npm run compile$/, // is part of the first build, and would replace dist/ while tests use it
  /^npm run docs$/, // serves the pages that `npm run docs -- build` builds, until it is stopped
  /^npm run sim$/, // runs seeds that other stages run, too
  /^node __test__\/property\/model/, // runs until it is stopped
]

/** These commands run first, in this order. */
const setupCommands = [/^npm run demo$/, /^npm run build$/, /^npm test$/]

/** What each command must print or do, in addition to exiting successfully. The first matching pattern applies. */
const expectations = [
  // This command replaces the optimised addon, so it must wait until all stages that pack the addon have finished.
  [/^npm run build -- --quick$/, { isLast: true }],
  [/^npm run demo/, { prints: /With the lock exactly 100 were sold\. .* [1-9]\d* people paid/ }],
  // These tests have short deadlines, so they must not compete with the installation of packages.
  [
    /^npm test$/,
    {
      prints: /^stages: \d+ passed, 0 failed, 0 skipped\nJavaScript tests: [1-9].*\nRust tests: [1-9]/m,
      needs: ['all packages'],
    },
  ],
  [/npm test/, { prints: /^stages: \d+ passed, 0 failed, 0 skipped$/m }],
  [/^npm run example .*--load/, { prints: /✔/, needs: ['services'] }],
  [/^npm run example -- flash-sale/, { run: sellOut, needs: ['services'] }],
  [/^npm run example -- game/, { run: fillBattle, needs: ['services'] }],
  [/^node dist\/main\.js$/, { run: serveGame, needs: ['services'] }],
  [/^npm run (build|format|licences)/, { run: assertNoDiff }],
  [/^node --test (?!benchmarks)/, {}],
  [/^npm run (lint|sim|model-check|docs)/, { background: true }],
  [/^cargo test/, { prints: /^test result: ok\. [1-9]/m, background: true }],
  [/^npm install quorlock$|^node buy\.mjs$/, { run: runInProject }],
  [/^npx quorlock/, { run: runWithServer }],
  // These commands run only nightly, because they are slow or install the latest versions of other packages.
  [/^npm install quorlock /, { run: runInProject, isNightly: true }],
  [/^npm run (fuzz|bench)$|^node (--test )?(scripts\/sanitizer|benchmarks\/)/, { isNightly: true, minutes: 120 }],
]

/**
 * Creates a stage for each documented command that belongs to the regular CI run or, with `isNightly`, to the nightly
 * run.
 */
export function createDocCommandStages({ isNightly }) {
  const commands = readCommands().filter(({ name }) => !excluded.some((pattern) => pattern.test(name)))
  const before = setupCommands.map((pattern) => {
    const found = commands.find(({ name }) => pattern.test(name))
    if (!found) throw new StageError(`no page has the command ${pattern}, with which CI begins`)
    return found.name
  })
  const stages = commands.map(({ name, page }) => {
    const [, expectation] = expectations.find(([pattern]) => pattern.test(name)) ?? []
    if (!expectation) throw new StageError(`${page}: say in scripts/support/doc-commands.mjs what \`${name}\` must do`)
    const position = before.includes(name) ? before.indexOf(name) : before.length
    return { command: ['sh', '-c', name], ...expectation, name, after: before.slice(0, position) }
  })
  return stages.filter((stage) => Boolean(stage.isNightly) === isNightly)
}

/** Extracts the commands from the pages' `sh` code blocks and inline code spans. */
function readCommands() {
  const found = new Map()
  for (const page of pages) {
    const text = readFileSync(join(root, page), 'utf8')
    const blocks = [...text.matchAll(/^```sh\n(.*?)^```$/gms)].map(([, lines]) => lines.replaceAll('\\\n', ''))
    const codeSpans = [...text.replaceAll(/^```.*?^```$/gms, '').matchAll(/`([^`]+)`/g)].map(([, code]) => code)
    const commands = codeSpans.filter((code) => /^(npm|npx|node|cargo|docker|[A-Z_]+=\S+) /.test(code))
    for (const line of [...blocks.join('').split('\n'), ...commands]) {
      const name = line.replace(/#.*/, '').replaceAll(/ +/g, ' ').trim()
      if (name !== '' && !found.has(name)) found.set(name, { name, page })
    }
  }
  return [...found.values()]
}

async function runOrThrow(command, options) {
  const { code, output } = await runCommand('sh', ['-c', command], options)
  if (code !== 0) throw new StageError(`${output}\n${command}: exit code ${code}`)
}

/** Fails if the command changes a tracked file, which means that the committed version is unformatted or stale. */
async function assertNoDiff(command) {
  const read = async () => (await runCommand('git', ['-c', 'safe.directory=*', 'diff'])).output
  const before = await read()
  await runOrThrow(command)
  if ((await read()) !== before) throw new StageError(`${command} has changed files: commit them`)
}

let project

/** Runs the command in a new project, where npm finds this package as if it was published. */
async function runInProject(command, variables = {}) {
  project ??= createProject()
  const { folder, env } = await project
  if (command === 'node buy.mjs') writeFileSync(join(folder, 'buy.mjs'), readSample('buy.mjs'))
  await runOrThrow(command, { cwd: folder, env: { ...env, ...variables } })
}

async function runWithServer(command) {
  const server = await RedisServer.start()
  await runInProject(command, { QUORLOCK_NODES: server.url }).finally(() => server.stop())
}

async function createProject() {
  const folder = mkdtempSync(join(tmpdir(), 'quorlock-docs-'))
  process.on('exit', () => rmSync(folder, { recursive: true, force: true }))
  writeFileSync(join(folder, 'package.json'), '{}\n')
  return { folder, env: { npm_config_registry: await startRegistry(folder) } }
}

/** Returns the README's sample whose first line names this file. */
function readSample(file) {
  const samples = readFileSync(join(root, 'README.md'), 'utf8').split(/^```\w*\n/m)
  return samples.find((code) => code.startsWith(`// ${file}\n`))
}

function sellOut(command) {
  return driveExamplePage(command, { press: { buyers: 500 }, isDone: ({ sale }) => sale.left === 0 })
}

function fillBattle(command) {
  return driveExamplePage(command, { isDone: ({ seats }) => seats.length === 10 })
}

/**
 * Opens an example's web page, posts `press` as its buy button would, and waits until the page's state satisfies
 * `isDone`.
 */
function driveExamplePage(command, { press, isDone }) {
  return withRunningCommand(command, {}, async ({ stdout }) => {
    const url = await readUrl(stdout)
    const page = await fetch(url)
    if (!/<title>.+<\/title>/.test(await page.text()))
      throw new StageError(`${command}: ${url} did not return an HTML page`)
    if (press) {
      const headers = { 'content-type': 'application/json' }
      await fetch(`${url}/do/buy`, { method: 'POST', headers, body: JSON.stringify(press) })
    }
    const { body } = await fetch(`${url}/events`)
    for await (const event of body.pipeThrough(new TextDecoderStream())) {
      const [, failure] = event.match(/^event: failure\ndata: (.*)/m) ?? []
      if (failure) throw new StageError(`${command}: the page shows the error ${failure}`)
      const [, data] = event.match(/^data: (.*)\n\n/m) ?? []
      if (data && isDone(JSON.parse(data))) break
    }
  })
}

/** Starts the game with servers of its own, as the page says. */
async function serveGame(command) {
  const [database, node, port] = [await startPostgres(), await RedisServer.start(), await freePort()]
  const env = { DATABASE_URL: database.url, QUORLOCK_NODES: node.url, PORT: port }
  const isUp = () =>
    fetch(`http://127.0.0.1:${port}/health`).then(
      ({ ok }) => ok,
      () => false,
    )
  await withRunningCommand(
    command,
    { cwd: join(root, 'examples', 'game'), env: { ...process.env, ...env } },
    async () => {
      while (!(await isUp())) await sleep(200)
    },
  )
  await Promise.all([database.stop(), node.stop()])
}

/** Starts the command, interrupts it with SIGINT once `use` has settled, and waits for it to exit. */
async function withRunningCommand(command, options, use) {
  const child = spawn('sh', ['-c', command], {
    cwd: root,
    ...options,
    detached: true,
    stdio: ['ignore', 'pipe', 'inherit'],
  })
  const ended = once(child, 'close')
  const earlyExit = ended.then(() => Promise.reject(new StageError(`${command} exited too early`)))
  const timeoutTimer = setTimeout(() => process.kill(-child.pid, 'SIGKILL'), runTimeoutMs)
  try {
    await Promise.race([use(child), earlyExit])
  } finally {
    earlyExit.catch(() => {})
    if (child.exitCode === null) process.kill(-child.pid, 'SIGINT')
    child.stdout.resume()
    await ended
    clearTimeout(timeoutTimer)
  }
}

async function readUrl(stdout) {
  let output = ''
  for await (const chunk of stdout.iterator({ destroyOnReturn: false })) {
    output += chunk
    const [url] = output.match(/http:\/\/localhost:\d+(?=,)/) ?? []
    if (url) return url
  }
  throw new StageError(`the command printed no URL:\n${output}`)
}
