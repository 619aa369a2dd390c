// Takes turns, reads the figures of the servers, and summarises the rounds.

export function median(values) {
  const sorted = values.toSorted((a, b) => a - b)
  const middle = sorted.length >> 1
  return sorted.length % 2 ? sorted[middle] : (sorted[middle - 1] + sorted[middle]) / 2
}

/** The smallest value that at least `percent` of the values do not exceed (the nearest-rank method). */
export const percentile = (values, percent) =>
  values.toSorted((a, b) => a - b)[Math.ceil((values.length * percent) / 100) - 1]

/** Such as '1,200 (1,150–1,300)': the median, and the lower and upper quartile. */
export function withQuartiles(values, format) {
  return `${format(median(values))} (${format(percentile(values, 25))}–${format(percentile(values, 75))})`
}

/**
 * Such as '1.04 (0.99–1.12), a tie': how `rates` compare, round by round, with those of the rival that has the best median.
 * It is a tie if the quartiles that are shown include 1.
 */
export function compareWithBest(rates, rivals) {
  const [best] = rivals.toSorted((a, b) => median(b) - median(a))
  const ratios = rates.map((rate, round) => Number((rate / best[round]).toFixed(2)))
  // An overloaded library may grant nothing in a whole window, which leaves nothing to divide by.
  if (![...ratios, ...best].every(Number.isFinite)) return 'no ratio'

  const isTie = percentile(ratios, 25) <= 1 && percentile(ratios, 75) >= 1

  return withQuartiles(ratios, (ratio) => ratio.toFixed(2)) + (isTie ? ', a tie' : '')
}

/** The heading of a column of {@link compareWithBest}. */
export const AGAINST_BEST = 'quorlock / best other'

/**
 * Measures each contender once in each round. A slow minute of the machine thus affects all of them, and because the order
 * rotates, none profits from rates that are still climbing.
 *
 * @returns {Promise<Map<string, unknown[]>>} the results of each contender, by round
 */
export async function takeTurns(ids, rounds, measure) {
  const results = new Map(ids.map((id) => [id, []]))
  for (let round = 0; round < rounds; round++) {
    for (let turn = 0; turn < ids.length; turn++) {
      const id = ids[(round + turn) % ids.length]
      results.get(id).push(await measure(id))
    }
  }
  return results
}

export const sum = (values) => values.reduce((total, value) => total + value, 0)

/** A figure in the reply to `INFO`. */
export const figureOf = (info, name) => Number(info.match(new RegExp(`^${name}:(.+)`, 'm'))[1])

/**
 * The CPU time that a server has used since it started, in seconds.
 * @param {string} info its reply to `INFO`
 * @returns {number}
 */
export const cpuSecondsOf = (info) => figureOf(info, 'used_cpu_sys') + figureOf(info, 'used_cpu_user')

/**
 * The CPU time that all servers together have used since they started, in seconds.
 * @param {import('../testbed/cluster.js').Cluster} cluster
 * @returns {Promise<number>}
 */
export async function readCpuSeconds(cluster) {
  const infos = await cluster.all('INFO', 'cpu')
  return sum(infos.map(cpuSecondsOf))
}

/** The sum of a figure of `INFO` over all servers. */
export async function infoOf(cluster, name) {
  const infos = await cluster.all('INFO')
  return sum(infos.map((info) => figureOf(info, name)))
}

export const mapValues = (map, change) => new Map([...map].map(([key, value]) => [key, change(value)]))

/** The median of each figure. */
export const medians = (windows) =>
  Object.fromEntries(Object.keys(windows[0]).map((name) => [name, median(windows.map((window) => window[name]))]))
