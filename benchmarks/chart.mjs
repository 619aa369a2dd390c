// Draws docs/bench.svg: one bar for each library. The chart has its own background, so it is readable on light and on dark
// pages.

import { writeFileSync } from 'node:fs'
import { libraries, titleOf } from './libraries.mjs'
import { thousands } from './measurements.mjs'

const FILE = new URL('../docs/bench.svg', import.meta.url)

const [WIDTH, HEIGHT, LEFT, LONGEST, TOP, ROW] = [720, 216, 160, 460, 52, 32]

const STYLE = `
  text { font: 14px system-ui, -apple-system, 'Segoe UI', Roboto, Helvetica, Arial, sans-serif; fill: #1f2328 }
  .card { fill: #ffffff; stroke: #d0d7de }
  .bold { font-weight: 600 }
  .small { font-size: 12px; fill: #59636e }
  .bar { fill: #9aa4af }
  .ours { fill: #0969da }
  @media (prefers-color-scheme: dark) {
    text { fill: #f0f6fc }
    .card { fill: #0d1117; stroke: #3d444d }
    .small { fill: #9198a1 }
    .bar { fill: #656c76 }
    .ours { fill: #4493f8 }
  }`

export function writeRateChart({ many, machine, callers }) {
  const rates = libraries.map((id) => ({ name: titleOf(id), rate: many.get(id) }))
  const most = Math.max(...rates.map(({ rate }) => rate))
  const rows = rates.flatMap(({ name, rate }, row) => {
    const [y, length] = [TOP + row * ROW, Math.round((LONGEST * rate) / most)]
    const isOurs = row === 0
    return [
      text(24, y + 16, name, isOurs ? 'bold' : ''),
      `<rect class="bar${isOurs ? ' ours' : ''}" x="${LEFT}" y="${y}" width="${length}" height="22" rx="2"/>`,
      text(LEFT + length + 8, y + 16, thousands(rate), isOurs ? 'bold' : ''),
    ]
  })
  const title = `Locks per second, ${callers} at once`
  const foot = `Three Redis ${machine.redis} servers, ${machine.cores} cores. The other libraries use auto-pipelining, which makes them faster.`
  const picture = [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${HEIGHT}" viewBox="0 0 ${WIDTH} ${HEIGHT}" role="img" aria-labelledby="t">`,
    `<title id="t">${title}: ${rates.map(({ name, rate }) => `${name} ${thousands(rate)}`).join(', ')}</title>`,
    `<style>${STYLE}\n</style>`,
    `<rect class="card" x="0.5" y="0.5" width="${WIDTH - 1}" height="${HEIGHT - 1}" rx="8"/>`,
    text(24, 32, title, 'bold'),
    ...rows,
    text(24, HEIGHT - 14, foot, 'small'),
    '</svg>',
    '',
  ]
  writeFileSync(FILE, picture.join('\n'))
}

const text = (x, y, content, style) => `<text x="${x}" y="${y}"${style && ` class="${style}"`}>${content}</text>`
