// TestRedlock, for users' unit tests: the real engine with nodes in memory and a manual clock. Tests make the nodes
// fail.

import { FAKE_CLUSTER, MANUAL_CLOCK } from '../clock'
import { invalidArgRedacted, invalidArgType } from '../errors/arguments'
import { validateKey } from '../options/keys'
import { MAX_NODES } from '../options/nodes'
import { MAX_MS, validateInteger, validateObject } from '../options/validate'
import { Redlock } from '../redlock'
import { FakeCluster } from './fake-cluster'

const NODES = 3

export class TestRedlock extends Redlock {
  #lab
  #prefix

  constructor(options = {}) {
    validateObject('options', options)
    const { nodes, with: other, keyPrefix = '', ...rest } = options
    const fakeCluster = TestRedlock.#labFor(nodes, other)
    super({ ...rest, keyPrefix, [FAKE_CLUSTER]: fakeCluster })
    this.#lab = fakeCluster
    this.#prefix = keyPrefix
  }

  static #labFor(nodes, other) {
    if (other === undefined) {
      return new FakeCluster(nodes === undefined ? NODES : validateInteger('nodes', nodes, 1, MAX_NODES, { unit: '' }))
    }
    if (other === null || typeof other !== 'object' || !(#lab in other)) {
      throw invalidArgType('with', 'be a TestRedlock, whose nodes and clock are shared', other)
    }
    if (nodes !== undefined) throw invalidArgRedacted('nodes', 'be absent beside `with`, which brings its own')
    return other.#lab
  }

  async advance(ms) {
    validateInteger('ms', ms, 0, MAX_MS)
    await this.#lab.advance(ms)
  }

  settled() {
    return this.#lab.settled()
  }

  async loseLock(key) {
    validateKey(key)
    await this.#lab.forget(key, this.#prefix)
  }

  async failNodes(count) {
    validateInteger('count', count, 0, this.#lab.count, { unit: '', maxName: 'all nodes' })
    await this.#lab.fail(count)
  }

  async restartNode(index) {
    validateInteger('index', index, 0, this.#lab.count - 1, { unit: '' })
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
