'use strict'

// Random options, addresses and variables are accepted, or refused with an error of Node's kinds, whose message is short and
// shows no password. `npm run fuzz` runs more cases. QUORLOCK_FUZZ_SEED and QUORLOCK_FUZZ_CASES repeat one.

const { test } = require('node:test')
const assert = require('node:assert/strict')
const { inspect } = require('node:util')
const { nodesFromEnv } = require('../../dist/options/env')
const { parseNodes } = require('../../dist/options/nodes')
const { parseOptions } = require('../../dist/options/settings')
const { randomFrom } = require('../property/multi-process/random')

const FIRST = Number(process.env.QUORLOCK_FUZZ_SEED ?? 1)
const CASES = Number(process.env.QUORLOCK_FUZZ_CASES ?? 3000)
const LONGEST_MESSAGE = 2000

const SECRET = 's3cr3t'
const SCHEMES = ['redis://', 'rediss://', 'unix://', 'redis+unix://', 'http://', 'redis:', '']
const PIECES = [
  ...['localhost', '[::1]', '::1', '127.0.0.1', ':6379', ':0', ':65536', ':-1', '/0', '/x', '?db=1', '?x=1', '#x'],
  ...['@', '%', '%zz', '%00', '%2F', ' ', '\n', '\0', '\\', '\ud800', '名前', '..', ',', 'a'.repeat(300)],
]
const CREDENTIALS = [`user:${SECRET}@`, `:${SECRET}@`, `:${SECRET},1@`, `,password=${SECRET}`]
const VALUES = [
  ...[undefined, null, true, false, 0, -0, 1, -1, 1.5, 3, 6379, 2 ** 31, NaN, Infinity, 10n, '', '1', 'memory'],
  ...['strict', 'observed', [], {}, () => SECRET, Symbol('x'), new Date(0), Object.create(null)],
]
const OPTIONS = [
  ...['keyPrefix', 'quorum', 'driftFactor', 'retryCount', 'retryDelay', 'wait', 'nodeTimeout'],
  ...['connectTimeout', 'defaultTtl', 'maxTtl', 'renew', 'maxHold', 'fencing'],
  ...['restartGuard', 'clientName'],
]

/** Generates random, mostly invalid input. The same seed gives the same input. */
class InputGenerator {
  #random

  constructor(seed) {
    this.#random = randomFrom(seed)
  }

  percent(percent) {
    return this.#random() * 100 < percent
  }

  pick(list) {
    return list[Math.floor(this.#random() * list.length)]
  }

  text(pieces = PIECES) {
    return Array.from({ length: this.pick([0, 1, 2, 3, 4]) }, () => this.pick(pieces)).join('')
  }

  address() {
    return this.pick(SCHEMES) + this.text([...PIECES, ...CREDENTIALS])
  }

  /** An object with some of these names. */
  object(names, percent, make = () => this.pick(VALUES)) {
    return Object.fromEntries(names.filter(() => this.percent(percent)).map((name) => [name, make(name)]))
  }

  node() {
    if (this.percent(50)) return this.address()
    const names = ['url', 'host', 'port', 'path', 'username', 'password', 'db', 'tls', 'name']
    return this.object(names, 30, (name) => {
      if (name === 'url') return this.address()
      if (name === 'password') return SECRET
      if (name === 'tls') return this.object(['ca', 'cert', 'key', 'servername'], 20)
      return this.pick([this.pick(PIECES), this.pick(VALUES)])
    })
  }

  options() {
    const nodes = this.percent(50) ? ['redis://a', 'redis://b', 'redis://c'] : [this.node(), 'redis://b']
    return { ...this.object(OPTIONS, 5), nodes }
  }

  environment() {
    const made = { REDIS_PASSWORD: SECRET }
    if (this.percent(50)) {
      const list = this.percent(80) ? [this.address()] : [this.address(), this.address()]
      made.QUORLOCK_NODES = list.join(this.pick([',', ', ']))
    }
    for (const n of [0, 1, 2]) {
      if (this.percent(70)) made[`REDIS_NODE${n}_HOST`] = this.text()
      if (this.percent(50)) made[`REDIS_NODE${n}_PORT`] = this.pick(['6379', 'tcp://10.0.0.1:6379', ...PIECES])
    }
    return made
  }
}

function assertSafeError(error) {
  assert.ok(error instanceof TypeError || error instanceof RangeError, error.stack)
  assert.match(String(error.code), /^ERR_/, error.stack)
  assert.ok(error.message.length <= LONGEST_MESSAGE, `a message of ${error.message.length} characters`)
  assert.ok(!inspect(error).includes(SECRET), error.message)
}

/** Checks what native code gets. */
function checkNative({ host, port, path, db }) {
  if (path !== undefined) assert.match(path, /^[/\0][^@\0]*$/)
  else {
    assert.match(host, /^[^\s/@?#[\]\\]+$/)
    assert.ok(Number.isInteger(port) && port >= 1 && port <= 65_535, String(port))
  }
  assert.ok(Number.isInteger(db) && db >= 0 && db <= 65_535, String(db))
}

for (const [what, parse] of Object.entries({
  options: (generator) => parseOptions(generator.options()).native.nodes,
  'environment variables': (generator) => parseNodes(nodesFromEnv(generator.environment())).nodeConfigs,
})) {
  test(`random ${what} are either parsed into valid nodes or rejected with a short error that has no password`, () => {
    let correct = 0
    for (let seed = FIRST; seed < FIRST + CASES; seed += 1) {
      try {
        let nodeConfigs = []
        try {
          nodeConfigs = parse(new InputGenerator(seed))
          correct += 1
        } catch (error) {
          assertSafeError(error)
        }
        nodeConfigs.forEach(checkNative)
      } catch (error) {
        error.message += `\nrepeat it with QUORLOCK_FUZZ_SEED=${seed} QUORLOCK_FUZZ_CASES=1 node --test __test__/unit/options.fuzz.test.js`
        throw error
      }
    }
    assert.ok(CASES < 100 || correct > CASES / 100, `only ${correct} of ${CASES} were correct`)
  })
}
