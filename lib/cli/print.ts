// Terminal output that the commands share: tables, wrapped text, durations and times of day.

import { escapeControlChars } from '../errors/describe'
import { parseLockValue } from '../storage/lock-value'

const LINE_WIDTH = 100

/** The units for durations of two minutes and more, from the largest to the smallest. */
const DAY = { ms: 86_400_000, symbol: 'd' }
const HOUR = { ms: 3_600_000, symbol: 'h' }
const MINUTE = { ms: 60_000, symbol: 'min' }

export type TableRow = (string | number)[]

/** Prints lines to stdout. Control characters are escaped, because keys and values may come from anyone. */
export function print(text: string): void {
  process.stdout.write(`${text.split('\n').map(escapeControlChars).join('\n')}\n`)
}

/** Prints what a query has found as JSON, without the values that quorlock has not written. */
export function printFindings(findings: object): void {
  print(
    JSON.stringify(findings, (name, value) => (name === 'value' && parseLockValue(value) === null ? undefined : value)),
  )
}

/** Aligns the rows in columns below the header. */
export function formatTable(header: string[], rows: TableRow[]): string {
  const cells = [header, ...rows].map((row) => row.map((cell) => escapeControlChars(String(cell))))
  const widths = header.map((_, column) => Math.max(...cells.map((row) => row[column]?.length ?? 0)))

  const formatRow = (row: string[]) => row.map((cell, column) => cell.padEnd(widths[column] ?? 0)).join('  ')
  return cells.map((row) => formatRow(row).trimEnd()).join('\n')
}

/** Formats an indented list of two columns, with one string for each entry. Long descriptions wrap in their column. */
export function formatDefinitions(entries: [term: string, description: string][]): string[] {
  const indent = Math.max(0, ...entries.map(([term]) => term.length)) + 4

  return entries.map(
    ([term, description]) =>
      `  ${term.padEnd(indent - 2)}${wrap(description, LINE_WIDTH - indent, ' '.repeat(indent))}`,
  )
}

/** Breaks lines longer than `width` between words, and puts `indent` before each continuation line. */
export function wrap(text: string, width = LINE_WIDTH, indent = ''): string {
  return text
    .split('\n')
    .map((line) => wrapLine(line, width, indent))
    .join('\n')
}

function wrapLine(text: string, width: number, indent: string): string {
  const lines: string[] = []
  let line = ''

  for (const word of text.split(' ')) {
    if (line === '') {
      line = word
    } else if (line.length + 1 + word.length <= width) {
      line = `${line} ${word}`
    } else {
      lines.push(line)
      line = word
    }
  }

  return [...lines, line].join(`\n${indent}`)
}

/** For example `0.3 ms`, `25 ms`, `4.8 s`, `50 s`, `8 min` or `41 d`. An unknown duration is shown as `-`. */
export function formatDuration(ms: number | undefined): string {
  if (ms === undefined || Number.isNaN(ms)) return '-'
  if (ms === Infinity) return 'never expires' // only the remaining time of a key can be infinite
  if (ms < 10) return `${ms.toFixed(1)} ms`
  if (ms < 1000) return `${Math.round(ms)} ms`
  if (ms < 10_000) return `${(ms / 1000).toFixed(1)} s`
  if (ms < 120_000) return `${Math.round(ms / 1000)} s`

  const unit = [DAY, HOUR].find((larger) => ms >= 2 * larger.ms) ?? MINUTE
  return `${Math.floor(ms / unit.ms)} ${unit.symbol}`
}

/** The local time of day `offsetMs` from now, such as `14:03:27`. A negative offset lies in the past. */
export function formatTimeOfDay(offsetMs: number): string {
  return new Date(Date.now() + offsetMs).toTimeString().slice(0, 8)
}

/** For example `1 node` or `3 nodes`. */
export function pluralize(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? '' : 's'}`
}

/** Joins up to four names with commas, and shortens a longer list to `a, b, c and 4 others`. */
export function formatNames(names: string[]): string {
  if (names.length <= 4) return names.join(', ')
  return `${names.slice(0, 3).join(', ')} and ${names.length - 3} others`
}
