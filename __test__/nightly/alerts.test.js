'use strict'

// The alerts for single events, in promtool's virtual time. prom-client starts most series at zero. With OpenTelemetry, with
// `keyClass`, or if an event comes before the first scrape, a series begins with its first event.

const assert = require('node:assert/strict')
const { spawnSync } = require('node:child_process')
const fs = require('node:fs')
const path = require('node:path')
const { test } = require('node:test')
const { root, temporaryFolder } = require('../e2e/package/packed')

const RULES = path.join(root, 'lib/metrics/alerts.yml')

/** The series of each alert, and the labels that the alert keeps besides `job` and `redlock`. */
const ALERTS = {
  LockLost: ['quorlock_locks_lost_total{reason="expired"', { reason: 'expired' }],
  LockQuorumUnavailable: ['quorlock_acquire_seconds_count{outcome="unavailable"', {}],
  LockKeyTaken: ['quorlock_acquire_seconds_count{outcome="foreign"', {}],
  LockRenewalsLate: ['quorlock_renewals_late_total{instance="pod-1"', {}],
}

/** One value for each minute, in promtool's notation, and whether the alert fires in the 21st minute. */
const HISTORIES = {
  'a first event after zeros': ['0x19 1x20', true],
  'a series that begins with its first event': ['_x20 1x20', true],
  'a further event': ['1x19 2x20', true],
  'no event': ['0x40', false],
  'a series that begins at zero': ['_x20 0x20', false],
  'an old event, and a scrape that has failed five minutes ago': ['1x15 stale 1x23', false],
}

test('these are all the alerts that compare an increase with zero', () => {
  const rules = fs.readFileSync(RULES, 'utf8').split('- alert: ').slice(1)
  const names = rules.filter((rule) => /(increase|rate)\(.*> 0\n/.test(rule)).map((rule) => /\w+/.exec(rule)[0])
  assert.deepEqual(names, Object.keys(ALERTS))
})

for (const [alertname, [series, labels]] of Object.entries(ALERTS)) {
  for (const [history, [values, fires]] of Object.entries(HISTORIES)) {
    test(`${alertname} ${fires ? 'fires, and ends again,' : 'is silent'} for ${history}`, () => {
      const alerts = fires ? [{ exp_labels: { job: 'orders', redlock: 'default', ...labels } }] : []
      const scenario = {
        interval: '1m',
        input_series: [{ series: `${series}, job="orders", redlock="default"}`, values }],
        alert_rule_test: [
          { alertname, eval_time: '21m', exp_alerts: alerts },
          { alertname, eval_time: '27m', exp_alerts: [] },
        ],
      }
      const file = path.join(temporaryFolder('alerts'), 'test.yml')
      fs.writeFileSync(file, JSON.stringify({ rule_files: [RULES], tests: [scenario] }))

      const { status, stderr, error } = spawnSync('promtool', ['test', 'rules', file], { encoding: 'utf8' })
      assert.equal(status, 0, error ? `${error.message}. Run: npm run setup -- promtool` : stderr)
    })
  }
}
