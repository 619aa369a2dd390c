// TestRedlock, for users' unit tests: the real engine with nodes in memory and a manual clock. Tests make the nodes
// fail.

import { MAX_MS, plainObject, integer, wrongType, wrongSecret, checkKey } from '../options/checks'
import { LAB, MANUAL_CLOCK } from '../clock'
import { MAX_NODES } from '../options/nodes'
import { Redlock } from '../redlock'
import { Lab } from './lab'

const NODES = 3

export class TestRedlock extends Redlock {
  #lab
  #prefix

  constructor(options = {}) {
    plainObject('options', options)
    const { nodes, with: other, keyPrefix = '', ...rest } = options
    const lab = TestRedlock.#labFor(nodes, other)
    super({ ...rest, keyPrefix, [LAB]: lab })
    this.#lab = lab
    this.#prefix = keyPrefix
  }

  static #labFor(nodes, other) {
    if (other === undefined) {
      return new Lab(nodes === undefined ? NODES : integer('nodes', nodes, 1, MAX_NODES, { unit: '' }))
    }
    if (other === null || typeof other !== 'object' || !(#lab in other)) {
      throw wrongType('with', 'be a TestRedlock, whose nodes and clock are shared', other)
    }
    if (nodes !== undefined) throw wrongSecret('nodes', 'be absent beside `with`, which brings its own')
    return other.#lab
  }

  async advance(ms) {
    integer('ms', ms, 0, MAX_MS)
    await this.#lab.advance(ms)
  }

  settled() {
    return this.#lab.settled()
  }

  async loseLock(key) {
    checkKey(key)
    await this.#lab.forget(key, this.#prefix)
  }

  async failNodes(count) {
    integer('count', count, 0, this.#lab.count, { unit: '', maxName: 'all nodes' })
    await this.#lab.fail(count)
  }

  async restartNode(index) {
    integer('index', index, 0, this.#lab.count - 1, { unit: '' })
    await this.#lab.restart(index)
  }

  reset() {
    return this.#lab.reset()
  }

  get [MANUAL_CLOCK]() {
    return true
  }

  /** By default it does not wait for running sections, since the test is over and its clock does not move. */
  async close(options = { timeout: 0 }) {
    await super.close(options)
    this.#lab.deliver() // other instances may wait for its locks
  }
}
