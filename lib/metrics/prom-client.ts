// Finds the Prometheus client library, which is published under two names: prom-client, and later @prometheus-io/client.

import type * as prom from 'prom-client'
import { invalidArgType } from '../errors/arguments'
import type { Satisfying } from './observation'
import type { PromClient, PromOptions, PromRegistry } from './types'

export type Client = Satisfying<typeof prom, PromClient>
export type Registry = Satisfying<prom.Registry, PromRegistry>

const PACKAGES = ['prom-client', '@prometheus-io/client']

/** Validates the options `client` and `register`, and applies their defaults. */
export function resolveClient(options: PromOptions): { client: Client; registry: Registry } {
  const client = validateClient(options.client === undefined ? loadClient(options.register) : options.client)
  const registry = options.register === undefined ? client.register : options.register

  if (typeof registry?.registerMetric !== 'function') {
    throw invalidArgType('register', 'be a Registry of prom-client', registry)
  }
  return { client, registry: registry as Registry }
}

/**
 * Each package has its own global registry, and metrics in the wrong one would go missing unnoticed. The names are
 * variables, because bundlers would otherwise fail for users who have not installed a package.
 */
function loadClient(registry: PromRegistry | undefined): Client {
  const installed = PACKAGES.filter(isInstalled)
  if (installed.length === 0) {
    const message = `quorlock/metrics needs ${PACKAGES.join(' or ')}. Install one, or pass its exports as client`
    throw Object.assign(new Error(message), { code: 'MODULE_NOT_FOUND' })
  }
  if (installed.length > 1 && registry === undefined) {
    const expected =
      `be the registry that you serve, because both ${PACKAGES.join(' and ')} are installed ` +
      '(import register from the one that you use, and pass it as this option)'
    throw invalidArgType('register', expected, registry)
  }

  const clients: Client[] = installed.map((name) => require(name))
  return clients.find(({ Registry }) => registry instanceof Registry) ?? (clients[0] as Client)
}

function isInstalled(name: string): boolean {
  try {
    require.resolve(name)
    return true
  } catch {
    return false
  }
}

function validateClient(client: PromClient): Client {
  const classNames = ['Histogram', 'Counter', 'Gauge'] as const
  if (!classNames.every((name) => typeof client?.[name] === 'function')) {
    throw invalidArgType('client', 'be what prom-client exports', client)
  }
  if (!('zero' in (client as Client).Histogram.prototype))
    throw new TypeError('quorlock/metrics needs prom-client 13.2 or later')
  return client as Client
}
