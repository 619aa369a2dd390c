// Helpers that read diagnostics channel messages and Prometheus metrics.

const { subscribe, unsubscribe } = require('node:diagnostics_channel')
const client = require('prom-client')
const { observeWithProm } = require('../../../dist/metrics')

/** The messages on `channel` about `redlock`, while test `t` runs. */
function recordMessages(t, channel, redlock) {
  const got = []
  const subscriber = (message, name) => {
    if (message.redlock === redlock) got.push({ ...message, name })
  }
  subscribe(channel, subscriber)
  t.after(() => unsubscribe(channel, subscriber))
  return got
}

/** The value of one series of a prom-client registry; undefined when there is none. */
async function readSeries(register, name, labels) {
  for (const metric of await register.getMetricsAsJSON()) {
    for (const { metricName = metric.name, labels: has, value } of metric.values) {
      if (metricName === name && Object.entries(labels).every(([label, wanted]) => has[label] === wanted)) return value
    }
  }
  return undefined
}

/** Records metrics until test `t` ends, by default in a new registry. `readMetric(name, labels)` reads one value. */
function observe(t, options) {
  const register = options.register ?? new client.Registry()
  const observation = observeWithProm({ client, register, ...options })
  t.after(() => observation.stop())
  return {
    register,
    stop: observation.stop,
    readMetric: (name, labels = {}) => readSeries(register, `quorlock_${name}`, labels),
  }
}

module.exports = { recordMessages, readSeries, observe }
