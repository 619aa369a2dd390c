// Text output of the examples.

import { styleText } from 'node:util'

const colours = process.stdout.isTTY && !process.env.NO_COLOR
const BAR_WIDTH = 30
// biome-ignore lint/suspicious/noControlCharactersInRegex: a colour code begins with the escape character
const COLOUR_OR_CHARACTER = /(\x1b\[[\d;]*m)|./gu

export const paint = (style, text) => (colours ? styleText(style, text) : text)

/**
 * Formats rows as a table, whose header is the first row. A cell is a string, a number or `{ text, style }`. Numbers
 * are right-aligned.
 */
export function table(rows) {
  const cells = rows.map((row) => row.map((cell) => (typeof cell === 'object' ? cell : { text: String(cell) })))
  const columns = cells[0].map((_, column) => ({
    width: Math.max(...cells.map((row) => row[column].text.length)),
    isRight: cells.slice(1).every((row) => /^(\d|$)/.test(row[column].text)),
  }))
  const show = ({ text, style }, column) => {
    const { width, isRight } = columns[column]
    const padded = isRight ? text.padStart(width) : text.padEnd(width) // before the colour codes, which have no width
    return ` ${style ? paint(style, padded) : padded} `
  }
  const [head, ...lines] = cells.map((row) => row.map(show).join('│'))
  return [head, columns.map(({ width }) => '─'.repeat(width + 2)).join('┼'), ...lines].join('\n')
}

export function bar(part) {
  const filled = Math.floor(BAR_WIDTH * Math.min(1, part))
  return `${paint('cyan', '█'.repeat(filled))}${paint('gray', '░'.repeat(BAR_WIDTH - filled))}`
}

/** Formats a table of how often each response occurred. */
export function countAnswers(answers) {
  const counts = new Map()
  for (const { status, code = '' } of answers) {
    counts.set(`${status} ${code}`, (counts.get(`${status} ${code}`) ?? 0) + 1)
  }
  return table([['answer', 'how often'], ...[...counts].sort()])
}

/** A line for each check, `{ name, ok, found }`. */
export function listChecks(checks) {
  const line = ({ name, ok, found }) => ` ${ok ? paint('green', '✔') : paint('red', '✖')} ${name}: ${found}`
  return checks.map(line).join('\n')
}

/**
 * Prints `line()` again and again. A terminal shows only the latest line. Other outputs get a new line every second.
 */
export function startProgress(line) {
  const { isTTY } = process.stdout
  const draw = () => process.stdout.write(isTTY ? `\r\x1b[K${cutToTerminal(line())}` : `${line()}\n`)
  const timer = setInterval(draw, isTTY ? 100 : 1000).unref() // a run that has failed must not be kept alive by its progress
  return {
    /** Prints a remark above the line. */
    note(text) {
      process.stdout.write(isTTY ? `\r\x1b[K${text}\n${cutToTerminal(line())}` : `${text}\n`)
    },
    end() {
      clearInterval(timer)
      draw()
      if (isTTY) process.stdout.write('\n')
    },
  }
}

/**
 * Cuts a line to the terminal's width, because one that wraps cannot be overwritten. Colour codes take no room, and are
 * kept even after the cut, so that each colour is still switched off.
 */
function cutToTerminal(line) {
  const { columns } = process.stdout
  if (!columns) return line

  let room = columns - 1 // some terminals wrap as soon as the last column is written
  return line.replace(COLOUR_OR_CHARACTER, (character, colour) => {
    if (colour) return colour
    room -= 1
    return room >= 0 ? character : ''
  })
}
