// The health check for @nestjs/terminus. It counts the nodes that answer and give locks. It reads one key from each node, and
// writes nothing.

import { Inject, Injectable } from '@nestjs/common'
import { ModuleRef } from '@nestjs/core'
import { HealthIndicatorService } from '@nestjs/terminus'
import { KEY_PERMISSION_ERROR } from '../../key-layout'
import { getRedlockToken } from '../tokens'

const PROBE = 'quorlock-health'

export class RedlockHealthIndicator {
  #indicators
  #modules

  constructor(indicators, modules) {
    this.#indicators = indicators
    this.#modules = modules
  }

  async isHealthy(key = 'redlock', { name = undefined, redlock = undefined } = {}) {
    const indicator = this.#indicators.check(key)
    const asked = redlock ?? this.#modules.get(getRedlockToken(name), { strict: false })
    let nodes
    try {
      nodes = nodesOf(await asked.inspectLock(PROBE), asked.stats())
    } catch (error) {
      return indicator.down({ message: error.code ?? error.message }) // usually: the Redlock is closing
    }
    const voting = Object.values(nodes).filter((state) => state === 'up').length
    const total = Object.keys(nodes).length
    const detail = { voting, quorum: asked.stats().quorum, nodes }
    if (voting < detail.quorum) return indicator.down(detail)
    if (voting === total) return indicator.up(detail)
    return typeof indicator.degraded === 'function'
      ? indicator.degraded(detail)
      : indicator.up({ ...detail, degraded: true })
  }
}

Injectable()(RedlockHealthIndicator)
Inject(HealthIndicatorService)(RedlockHealthIndicator, undefined, 0)
Inject(ModuleRef)(RedlockHealthIndicator, undefined, 1)

/**
 * The state of each node. One that answers may still refuse all locks. One that denies only the probed key counts as up. The errors
 * of nodes are left out, since health checks are often public.
 */
function nodesOf(inspections, { nodes }) {
  return Object.fromEntries(
    inspections.map(({ node, error }, i) => {
      if (['quarantined', 'refusing'].includes(nodes[i].state)) return [node, nodes[i].state]
      return [node, error === undefined || KEY_PERMISSION_ERROR.test(error) ? 'up' : 'down']
    }),
  )
}
