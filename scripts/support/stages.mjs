// Runs named stages in two parallel queues. The foreground queue holds the tests, which mostly wait for servers, so the
// background queue can use the idle cores for builds and other CPU-bound work.

import { EventEmitter, once } from 'node:events'
import { styleText } from 'node:util'
import { runCommand } from './command.mjs'
import { formatTestCounts } from './test-counts.mjs'

/** A failure whose message says what to do. It is printed without a stack. */
export class StageError extends Error {}

/**
 * @typedef {object} Stage
 * @property {string} name
 * @property {string[]} [command] the program and its arguments; or `run`
 * @property {(name: string) => Promise<unknown>} [run]
 * @property {RegExp} [prints] what the command must print
 * @property {'JavaScript' | 'Rust'} [language] counts the command's tests for this language; not with `stream`
 * @property {Record<string, string>} [env] for the command
 * @property {number} [minutes] the timeout of the command. @default 20
 * @property {string[]} [needs] the stages that must pass first; if one does not, this stage is skipped
 * @property {string[]} [after] the stages that must have finished first, whatever their result
 * @property {string} [skip] why this machine cannot run the stage; it is then skipped, which does not fail the run
 * @property {boolean} [background] runs beside the other stages, with a lower priority
 * @property {boolean} [stream] shows the command's output as it comes, not only when it fails
 */

/**
 * Runs every stage whose needs are met, even after another stage failed. Each queue keeps its order as far as the
 * dependencies allow.
 *
 * @param {Stage[]} stages
 * @returns {Promise<number>} the exit code: 0 when every stage passed, apart from those with `skip`
 */
export async function runStages(stages) {
  const started = performance.now()
  /** name -> { result: 'passed' | 'failed' | 'skipped', note, output, fullOutput } */
  const ended = new Map()
  const changes = new EventEmitter()

  const runInOrder = async (waiting) => {
    while (waiting.length > 0) {
      const next = waiting.findIndex(({ needs = [], after = [] }) =>
        [...needs, ...after].every((name) => ended.has(name)),
      )
      if (next < 0) {
        await once(changes, 'end')
        continue
      }
      const [stage] = waiting.splice(next, 1)
      const missing = (stage.needs ?? []).filter((name) => ended.get(name).result !== 'passed')
      const skip = missing.length > 0 ? `needs ${missing.join(', ')}` : stage.skip
      const end = skip ? { result: 'skipped', note: skip } : await runStage(stage)
      ended.set(stage.name, end)
      report(stage, end)
      changes.emit('end')
    }
  }
  await Promise.all([
    runInOrder(stages.filter(({ background }) => !background)),
    runInOrder(stages.filter(({ background }) => background)),
  ])

  const count = (result) => [...ended.values()].filter((end) => end.result === result).length
  const unfinished = stages.filter(({ name }) => ended.get(name).result !== 'passed')
  if (unfinished.length > 0) process.stdout.write('\n')
  for (const stage of unfinished) process.stdout.write(formatLine(stage, ended.get(stage.name)))
  const [failed, skipped] = [count('failed'), count('skipped')]
  process.stdout.write(`\n${seconds(performance.now() - started)} total\n`)
  process.stdout.write(`stages: ${count('passed')} passed, ${failed} failed, ${skipped} skipped\n`)
  process.stdout.write(formatTestCounts(stages.map((stage) => ({ ...stage, ...ended.get(stage.name) }))))
  return unfinished.every(({ skip }) => skip) ? 0 : 1
}

async function runStage(stage) {
  const start = performance.now()
  // Shows which stage hangs in CI.
  if (process.env.CI) process.stdout.write(` … ${stage.name}\n`)
  const { ok, ...outputs } = await (stage.run ? runFunction(stage) : runProgram(stage))
  return { result: ok ? 'passed' : 'failed', note: seconds(performance.now() - start), ...outputs }
}

async function runFunction({ name, run }) {
  try {
    await run(name)
    return { ok: true, output: '' }
  } catch (error) {
    return { ok: false, output: error instanceof StageError ? error.message : error.stack }
  }
}

async function runProgram({ name, command, env, minutes = 20, background, stream, prints }) {
  const [program, ...args] = background && process.platform !== 'win32' ? ['nice', ...command] : command
  const { code, output, timedOut } = await runCommand(program, args, { env, stream, timeoutMs: minutes * 60_000 })
  const fail = (reason) => ({ ok: false, output: `${output}\n${name}: ${reason}`, fullOutput: output })
  if (timedOut) return fail(`timed out after ${minutes} minutes`)
  if (code === 0 && prints && !prints.test(output)) return fail(`must print ${prints}`)
  // node --test repeats the failures at its end.
  const failures = command.includes('--test')
    ? output.slice(Math.max(0, output.lastIndexOf('✖ failing tests:')))
    : output
  return { ok: code === 0, output: `${failures}\n${name}: exit code ${code}`, fullOutput: output }
}

function report(stage, end) {
  process.stdout.write(formatLine(stage, end))
  if (end.result === 'failed') process.stdout.write(`\n${end.output}\n\n`)
}

function formatLine({ name }, { result, note }) {
  const mark = { passed: styleText('green', '✔'), failed: styleText('red', '✖'), skipped: styleText('yellow', '-') }
  return ` ${mark[result]} ${name.padEnd(34)} ${result === 'passed' ? note : `${result}: ${note}`}\n`
}

const seconds = (ms) => `${(ms / 1000).toFixed(1)} s`
