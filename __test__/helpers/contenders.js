'use strict'

// Runs several processes that compete for the same keys while a test injects faults into their nodes. Afterwards, the
// history checker verifies the combined histories of all processes.
//
//   const contenders = await Contenders.start(t, cluster.urls, { count: 3 })
//   await contenders.waitForProgress('without the node')   // each process completes more critical sections
//   const { holds, faults } = await contenders.end()

const path = require('node:path')
const { Child } = require('../../testbed/child')
const { checkHistory, readHistory } = require('./history-checker')
const { uniqueKey } = require('./quorlock')
const { createHistoryDir } = require('./history-recorder')
const { waitFor, withTimeout } = require('../../testbed/wait')
const { PATIENT } = require('./timeouts')

const SCRIPT = path.join(__dirname, '..', 'faults', 'fixtures', 'contender.js')

class Contenders {
  #children = []
  #sections = []
  #folder
  #launch

  /**
   * Starts `count` processes and resolves once all are connected. `keys` defaults to one new key, `ms` is the duration
   * of each critical section, and `options` are passed to the Redlock, on top of the patient timeouts.
   * `how` lists the call options for each key in
   * order, and `atOnce` is the number of concurrent calls per process. Every setting except `count` and `keys` may be a
   * function of the process's index.
   */
  static async start(t, nodes, { count = 3, keys = [uniqueKey()], env = {}, ...others } = {}) {
    const settings = { ttl: 1000, ms: 6, options: {}, how: [{}], atOnce: 1, ...others }
    const contenders = new Contenders()
    contenders.keys = keys
    contenders.#folder = createHistoryDir(t)
    const resolveSetting = (value, i) => (typeof value === 'function' ? value(i) : value)
    contenders.#launch = async (i) => {
      const own = Object.fromEntries(Object.entries(settings).map(([name, value]) => [name, resolveSetting(value, i)]))
      const all = {
        ...own,
        options: { ...PATIENT, ...own.options },
        nodes,
        keys,
        folder: contenders.#folder,
        name: `contender ${i}`,
      }
      const child = new Child(SCRIPT, {
        args: [JSON.stringify(all)],
        env: resolveSetting(env, i),
        execArgv: ['--disable-warning=QUORLOCK_TTL', '--disable-warning=QUORLOCK_LOST'],
      })
      contenders.#children[i] = child
      contenders.#sections[i] = 0
      child.process.on('message', (message) => {
        if (typeof message === 'number') contenders.#sections[i] = message
      })
      await child.message((message) => message === 'ready', 60_000)
    }
    t.after(() => Promise.all(contenders.#children.map((child) => child.stop())))
    await Promise.all(Array.from({ length: count }, (_, i) => contenders.#launch(i)))
    return contenders
  }

  get pids() {
    return this.#children.map((child) => child.pid)
  }

  /** Kills a process, and starts another one in its place. */
  async replace(i) {
    await this.#children[i].stop()
    await this.#launch(i)
  }

  /**
   * Waits until each process has completed `count` more critical sections, or all of them in total if `together` is
   * set.
   */
  async waitForProgress(what, { count = 5, together = false, deadline = 60_000 } = {}) {
    const before = [...this.#sections]
    const sum = (sections) => sections.reduce((all, one) => all + one, 0)
    const each = () => this.#sections.every((sections, i) => sections >= before[i] + count)
    const all = () => sum(this.#sections) >= sum(before) + count
    await waitFor(together ? all : each, { deadline, what: `the processes make progress ${what}` })
  }

  /**
   * Stops all processes. Each entry of `outcomes` is one process's report on its calls. Rejects if a process fails or
   * prints anything except process warnings that match `expected`.
   */
  async end({ expected } = {}) {
    for (const child of this.#children) child.send('stop')
    const outcomes = await Promise.all(
      this.#children.map((child) => child.message((message) => message.errors, 60_000)),
    )
    const exits = await withTimeout(60_000, Promise.all(this.#children.map((child) => child.ended)), 'the processes')
    const isUnexpected = (line) =>
      line !== '' && !(expected?.test(line) || (expected && line.includes('--trace-warnings')))
    const summaries = exits.map(({ code, stderr }) => `${code} ${stderr.split('\n').filter(isUnexpected).join('\n')}`)
    const failures = summaries.filter((end) => end !== '0 ')
    if (failures.length > 0) throw new Error(`a process did not end well: ${failures.join('\n')}`)
    return { ...checkHistory(readHistory(this.#folder)), outcomes }
  }
}

module.exports = { Contenders }
