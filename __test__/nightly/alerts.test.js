'use strict'

// The alerts for single events and for leaders, in promtool's virtual time. prom-client starts most series at zero. With
// OpenTelemetry, with `keyClass`, or if an event comes before the first scrape, a series begins with its first event.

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

function checkRules(rulesFile, scenario) {
  const file = path.join(temporaryFolder('alerts'), 'test.yml')
  fs.writeFileSync(file, JSON.stringify({ rule_files: [rulesFile], tests: [{ interval: '1m', ...scenario }] }))

  const { status, stderr, error } = spawnSync('promtool', ['test', 'rules', file], { encoding: 'utf8' })
  assert.equal(status, 0, error ? `${error.message}. Run: npm run setup -- promtool` : stderr)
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
      checkRules(RULES, {
        input_series: [{ series: `${series}, job="orders", redlock="default"}`, values }],
        alert_rule_test: [
          { alertname, eval_time: '21m', exp_alerts: alerts },
          { alertname, eval_time: '27m', exp_alerts: [] },
        ],
      })
    })
  }
}

const ELECTION = { job: 'orders', redlock: 'default', election: 'lock:leader:orders' }

/** The gauge of each pod, and whether `LockNoLeader` fires in the 25th minute. */
const ELECTIONS = {
  'a leader and a standby': [['1x30', '0x30'], false],
  'a takeover that lasts a minute': [['1x22 stale', '0x24 1x6'], false],
  'a deployment that replaces the only pod': [['1x22 stale', '_x24 1x6'], false],
  'candidates that all stand by': [['1x19 0x10', '0x30'], true],
  'a deployment after which no pod campaigns': [['1x19 stale', '0x19 stale'], true],
}

function gaugesOf(pods) {
  const labels = Object.entries(ELECTION).map(([name, value]) => `${name}="${value}"`)
  return pods.map((values, pod) => ({ series: `quorlock_leader{${labels}, instance="pod-${pod}"}`, values }))
}

for (const [history, [pods, fires]] of Object.entries(ELECTIONS)) {
  test(`LockNoLeader ${fires ? 'fires' : 'is silent'} for ${history}`, () => {
    const expected = { eval_time: '25m', exp_alerts: fires ? [{ exp_labels: ELECTION }] : [] }
    checkRules(RULES, { input_series: gaugesOf(pods), alert_rule_test: [{ alertname: 'LockNoLeader', ...expected }] })
  })
}

test("the rule on the leaders' page fires for an election that no pod has ever reported, and only for that", () => {
  const page = fs.readFileSync(path.join(root, 'docs/guide/leader-election.md'), 'utf8')
  const file = path.join(temporaryFolder('alerts'), 'rules.yml')
  fs.writeFileSync(file, /```yaml\n(.*?)```/s.exec(page)[1])

  const expect = (exp_alerts) => [{ alertname: 'NoOrderListener', eval_time: '25m', exp_alerts }]
  checkRules(file, { input_series: [], alert_rule_test: expect([{ exp_labels: { election: ELECTION.election } }]) })
  checkRules(file, { input_series: gaugesOf(['1x30']), alert_rule_test: expect([]) })
})
