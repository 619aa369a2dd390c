// Draws the bar chart in docs/. It has its own background, so it is readable on light and on dark pages.

import { writeFileSync } from 'node:fs'

const WIDTH = 720
const MARGIN = 24

const STYLE = `
  text { font: 14px system-ui, -apple-system, 'Segoe UI', Roboto, Helvetica, Arial, sans-serif; fill: #1f2328 }
  .card { fill: #ffffff; stroke: #d0d7de }
  .bold { font-weight: 600 }
  .small { font-size: 12px; fill: #59636e }
  .bar { fill: #9aa4af }
  .ours { fill: #0969da }
  .pale { fill: #80ccff }
  @media (prefers-color-scheme: dark) {
    text { fill: #f0f6fc }
    .card { fill: #0d1117; stroke: #3d444d }
    .small { fill: #9198a1 }
    .bar { fill: #656c76 }
    .ours { fill: #4493f8 }
    .pale { fill: #1b4b91 }
  }`

/**
 * Draws docs/shards.svg: a panel for each of three loads, with a group of bars for each size of cluster. All panels have the
 * same scale.
 *
 * @param {string[]} names of the three bars in a group
 * @param {{ title: string, groups: { title: string, values: number[] }[] }[]} panels
 */
export function writeShardChart({ names, panels, machine }) {
  const [left, panelWidth, longest, top, rowHeight, groupHeight] = [100, 203, 155, 104, 20, 74]
  const styles = ['pale', 'ours', 'bar']
  const most = Math.max(...panels.flatMap(({ groups }) => groups.flatMap(({ values }) => values)))

  const legend = names.flatMap((name, i) => {
    const x = MARGIN + i * 220
    return [bar(x, 47, 14, 14, styles[i]), text(x + 20, 59, name, '')]
  })
  const labels = panels[0].groups.map(({ title }, group) => text(MARGIN, top + group * groupHeight + 33, title, ''))
  const drawGroup = (x, groupTop, values) =>
    values.flatMap((value, row) => {
      const [y, length] = [groupTop + row * rowHeight, Math.round((longest * value) / most)]
      return [bar(x, y, length, 16, styles[row]), text(x + length + 6, y + 13, value.toFixed(1), 'small')]
    })
  const bars = panels.flatMap(({ title, groups }, panel) => {
    const x = left + panel * panelWidth
    return [
      text(x, top - 12, title, 'bold'),
      ...groups.flatMap(({ values }, group) => drawGroup(x, top + group * groupHeight, values)),
    ]
  })

  const describe = ({ title, groups }) =>
    groups.map((group) => `${title}, ${group.title}: ${group.values.map((value) => value.toFixed(1)).join(', ')}`)
  writeChart('shards.svg', [...legend, ...labels, ...bars], {
    height: top + labels.length * groupHeight + 24,
    title: 'CPU time of the busiest shard, in µs per lock (lower is better)',
    figures: [names.join(' / '), ...panels.flatMap(describe)].join('; '),
    foot: `Redis ${machine.redis} without replicas, on ${machine.cores} cores that the servers share with the clients.`,
  })
}

/** Puts the shapes on a card. `figures` is what a screen reader says instead of them. */
function writeChart(name, shapes, { height, title, figures, foot }) {
  const picture = [
    `<svg xmlns="http://www.w3.org/2000/svg" width="${WIDTH}" height="${height}" viewBox="0 0 ${WIDTH} ${height}" role="img" aria-labelledby="t">`,
    `<title id="t">${title}: ${figures}</title>`,
    `<style>${STYLE}\n</style>`,
    `<rect class="card" x="0.5" y="0.5" width="${WIDTH - 1}" height="${height - 1}" rx="8"/>`,
    text(MARGIN, 32, title, 'bold'),
    ...shapes,
    text(MARGIN, height - 14, foot, 'small'),
    '</svg>',
    '',
  ]
  writeFileSync(new URL(`../docs/${name}`, import.meta.url), picture.join('\n'))
}

const bar = (x, y, width, height, style) =>
  `<rect class="${style}" x="${x}" y="${y}" width="${width}" height="${height}" rx="2"/>`

const text = (x, y, content, style) => `<text x="${x}" y="${y}"${style && ` class="${style}"`}>${content}</text>`
