// Tables and times for the terminal.

import { escapeControlChars } from '../format'

const WIDTH = 100

/** Rows of texts below each other. The first row has the names of the columns. */
export function table(rows) {
  const cells = rows.map((row) => row.map((cell) => escapeControlChars(String(cell))))
  const widths = cells[0].map((_, i) => Math.max(...cells.map((row) => row[i].length)))
  const line = (row) => row.map((cell, i) => cell.padEnd(widths[i])).join('  ')
  return cells.map((row) => line(row).trimEnd()).join('\n')
}

/** Breaks lines that have more than `width` characters between two words. */
export const wrap = (text, width = WIDTH, indent = '') =>
  text
    .split('\n')
    .map((line) => wrapLine(line, width, indent))
    .join('\n')

function wrapLine(text, width, indent) {
  const lines = ['']
  for (const word of text.split(' ')) {
    const line = lines.at(-1)
    if (line !== '' && line.length + 1 + word.length > width) lines.push(word)
    else lines[lines.length - 1] = line === '' ? word : `${line} ${word}`
  }
  return lines.join(`\n${indent}`)
}

/** Pairs of a name and a text below each other. */
export function list(pairs) {
  const left = Math.max(0, ...pairs.map(([name]) => name.length)) + 4
  return pairs.map(([name, text]) => `  ${name.padEnd(left - 2)}${wrap(text, WIDTH - left, ' '.repeat(left))}`)
}

const UNITS = [
  { size: 86_400_000, unit: 'd' },
  { size: 3_600_000, unit: 'h' },
  { size: 60_000, unit: 'min' },
]

/** `0.3 ms`, `25 ms`, `4.8 s`, `50 s`, `8 min`, `41 d` */
export function duration(ms) {
  if (ms === Infinity) return 'never expires' // a key's time left
  if (Number.isNaN(ms)) return '-'
  if (ms < 10) return `${ms.toFixed(1)} ms`
  if (ms < 1000) return `${Math.round(ms)} ms`
  if (ms < 10_000) return `${(ms / 1000).toFixed(1)} s`
  if (ms < 120_000) return `${Math.round(ms / 1000)} s`
  const { size, unit } = UNITS.find(({ size }) => ms >= 2 * size)
  return `${Math.floor(ms / size)} ${unit}`
}

/** The local time of day at so many ms from now. */
export const clockTime = (ms) => new Date(Date.now() + ms).toTimeString().slice(0, 8)

export const plural = (count, one) => `${count} ${one}${count === 1 ? '' : 's'}`

/** `a, b, c and 4 others` */
export const few = (names) =>
  names.length > 4 ? `${names.slice(0, 3).join(', ')} and ${names.length - 3} others` : names.join(', ')

export const print = (text) => process.stdout.write(`${text.split('\n').map(escapeControlChars).join('\n')}\n`)
