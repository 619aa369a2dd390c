// Prints numbers, tables and progress for people.

export const thousands = (value) => Math.round(value).toLocaleString('en-US')

/** A terminal keeps only the latest line. Other outputs keep all of them. */
export function showProgress(line) {
  process.stderr.write(process.stderr.isTTY ? `\r\x1b[K${line}` : `${line}\n`)
}

export function textTable(rows) {
  const widths = rows[0].map((_, column) => Math.max(...rows.map((row) => row[column].length)))
  return rows
    .map((row) => row.map((cell, column) => (column ? cell.padStart(widths[column]) : cell.padEnd(widths[column]))))
    .map((cells) => cells.join('  ').trimEnd())
    .join('\n')
}
