// Counts the tests of each language, from the summaries that the test runners print.

import { stripVTControlCharacters } from 'node:util'

const nodeSummary =
  /^ℹ pass (?<passed>\d+)\nℹ fail (?<failed>\d+)\nℹ cancelled (?<cancelled>\d+)\nℹ skipped (?<skipped>\d+)$/gm
const cargoSummary = /^test result: \w+\. (?<passed>\d+) passed; (?<failed>\d+) failed; (?<skipped>\d+) ignored;/gm

const findSummaries = {
  // The summary of node --test is the last one. Any earlier one was printed by a test.
  JavaScript: (output) => [...output.matchAll(nodeSummary)].slice(-1),
  // Cargo prints a summary for each test binary.
  Rust: (output) => [...output.matchAll(cargoSummary)],
}

/**
 * Returns a line such as `Rust tests: 82 passed, 0 failed, 1 skipped` for each language that has a stage.
 *
 * @param {{ name: string, language?: keyof findSummaries, result: string, fullOutput?: string }[]} stages
 */
export function formatTestCounts(stages) {
  return Object.keys(findSummaries)
    .map((language) => [language, stages.filter((stage) => stage.language === language)])
    .filter(([, own]) => own.length > 0)
    .map(([language, own]) => `${language} tests: ${formatTotals(own.map(countTests))}\n`)
    .join('')
}

function countTests({ name, language, result, fullOutput = '' }) {
  const summaries = findSummaries[language](stripVTControlCharacters(fullOutput)).map(({ groups }) => groups)
  // Node.js counts a test that has timed out as cancelled.
  const failed = sum(summaries, 'failed') + sum(summaries, 'cancelled')
  // A stage that fails without a failed test has ended early, for example in the compiler or at its timeout.
  const isComplete = summaries.length > 0 && (result === 'passed' || failed > 0)
  return { name, passed: sum(summaries, 'passed'), failed, skipped: sum(summaries, 'skipped'), isComplete }
}

function formatTotals(counts) {
  const totals = ['passed', 'failed', 'skipped'].map((kind) => `${sum(counts, kind)} ${kind}`).join(', ')
  const missing = counts.filter(({ isComplete }) => !isComplete).map(({ name }) => `"${name}"`)
  return missing.length > 0 ? `${totals} (results are missing from ${missing.join(', ')})` : totals
}

const sum = (rows, key) => rows.reduce((total, row) => total + Number(row[key] ?? 0), 0)
