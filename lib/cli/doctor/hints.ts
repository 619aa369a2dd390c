// The advice that `quorlock doctor` prints below the problems of the nodes: what to do, and what not to do.

import type { NodeFailure } from '../../../src/binding/binding'
import { formatNames } from '../print'
import { isUnreachable, type UnhealthyNode } from './diagnose'
import { isConnectionFailure } from './examine'

interface Hint {
  /** Whether this hint helps with the node's problem. */
  appliesTo(node: UnhealthyNode): boolean
  /** `servers` names the servers that have the problem, and `nodeCount` is the number of all nodes. */
  format(servers: string, nodeCount: number): string
  /** Whether the hint changes a setting of the server, which then has to be made permanent. */
  changesSetting?: true
}

/** Not every problem needs a hint here, since some messages already say what to do. */
const HINTS: Hint[] = [
  {
    appliesTo: (node) => hasWrongCredentials(node) && node.cause?.origin !== 'sentinel',
    format: (servers) => `use credentials that work on ${servers}`,
  },
  {
    appliesTo: (node) => hasWrongCredentials(node) && node.cause?.origin === 'sentinel',
    format: (servers) =>
      `use credentials that work on ${servers} (in a URL: ?sentinel_username=NAME&sentinel_password=TEXT)`,
  },
  {
    appliesTo: hasSymptom('untrustedCertificate'),
    format: () => 'pass that certificate to the services that log this error, and to this command with --ca',
  },
  { appliesTo: hasSymptom('expiredCertificate'), format: (servers) => `renew the certificate of ${servers}` },
  {
    appliesTo: ({ cause, hasSentinels }) => cause?.symptom === 'expectsTls' && !hasSentinels,
    format: (servers) => `write rediss:// for ${servers}`,
  },
  {
    appliesTo: ({ cause, hasSentinels }) => cause?.symptom === 'expectsPlaintext' && !hasSentinels,
    format: (servers) => `write redis:// for ${servers}, without TLS settings such as --ca`,
  },
  {
    appliesTo: hasSymptom('silent'),
    format: (servers) =>
      `find out why there is no reply from ${servers}: check the load, the log, and any proxy in between`,
  },
  {
    appliesTo: hasSymptom('closed'),
    format: (servers) => `check the log of ${servers}, or of a proxy in front of it, for why it closes connections`,
  },
  { appliesTo: hasSymptom('unresolved'), format: () => 'check DNS, and whether these servers are running' },
  {
    appliesTo: hasSymptom('tooManyClients'),
    format: () => 'close some connections, then raise maxclients',
    changesSetting: true,
  },
  {
    appliesTo: hasSymptom('protectedMode'),
    format: (servers) => `set requirepass on ${servers}, and give all its clients that password`,
    changesSetting: true,
  },
  { appliesTo: hasSymptom('loading'), format: () => 'wait until the data is loaded' },
  {
    appliesTo: ({ cause }) => cause?.code === 'OOM',
    format: () => 'raise maxmemory, or delete other keys',
    changesSetting: true,
  },
  { appliesTo: hasSymptom('diskFull'), format: (servers) => `free disk space on ${servers}` },
  {
    appliesTo: hasSymptom('snapshotFailed'),
    format: (servers) =>
      `check the log of ${servers} for why it cannot save its data. Until that is fixed, ` +
      'CONFIG SET stop-writes-on-bgsave-error no brings locks back, but a restart loses what was not saved',
  },
  { appliesTo: lacksPermission, format: () => 'grant the permissions in quorlock/SECURITY.md' },
  {
    appliesTo: ({ cause }) => cause?.code === 'OUTDATED',
    format: () => 'update quorlock, here and in services that log this',
  },
  {
    appliesTo: ({ state, isInCluster = false }) => state === 'duplicate' && isInCluster,
    format: () => 'list only one URL of the cluster in nodes',
  },
  {
    appliesTo: ({ state, isInCluster }) => state === 'duplicate' && !isInCluster,
    format: () => 'list each server only once in nodes, under its own name or address',
  },
  {
    appliesTo: ({ state }) => state === 'replica',
    // If it is the only node, it may replicate a server that other processes use, so we do not suggest promoting it.
    format: (_servers, nodeCount) =>
      `list only primaries in nodes${nodeCount > 1 ? ', or run REPLICAOF NO ONE on servers that must be independent' : ''}`,
    changesSetting: true,
  },
]

/** `CONFIG SET` and `REPLICAOF` affect only one server, and only until it restarts. */
const PERSIST_SETTING_LINE =
  'Then  change the configuration files, too, including those of replicas. Otherwise the next restart or failover undoes it.'

/** Returns the lines that begin with "Do", "Then" and "Don't", as far as they apply. `waitMs` is set if waiting helps. */
export function formatAdvice(unhealthy: UnhealthyNode[], nodeCount: number, waitMs: number | undefined): string[] {
  const actions: string[] = []
  let changesSetting = false

  for (const hint of HINTS) {
    const affected = unhealthy.filter(hint.appliesTo)
    if (affected.length === 0) continue

    actions.push(hint.format(formatNames(affected.map(describeServer)), nodeCount))
    if (hint.changesSetting) changesSetting = true
  }

  // Rounding up keeps the advice from being too short.
  if (waitMs !== undefined) actions.push(`wait ${Math.ceil(waitMs / 1000)} s`)

  const down = unhealthy.filter(({ state }) => state === 'down').map(describeServer)
  if (down.length > 0) actions.push(`bring ${down.join(' or ')} back if your services cannot connect either`)

  if (unhealthy.some(mayNeedNatMap)) {
    actions.push(
      'translate that address if it is only valid in another network, with ?nat_map=ADDRESS=HOST:PORT in the URL',
    )
  }

  const lines: string[] = []
  if (actions.length > 0) lines.push(`Do    ${actions.join(', or ')}.`)
  if (changesSetting) lines.push(PERSIST_SETTING_LINE)

  // A restart does help a busy server, because it ends a script that cannot be killed.
  const mayNeedRestart = unhealthy.every(isUnreachable) || unhealthy.some(hasSymptom('busy'))
  if (!mayNeedRestart) {
    // While host names do not resolve, only the services that are already connected can use locks.
    const mustKeepServices = unhealthy.some(({ state }) => state === 'quarantined' || state === 'unknown')
    lines.push(
      `Don't restart ${mustKeepServices ? 'your services, or ' : ''}servers that are reachable: it does not help.`,
    )
  }

  return lines
}

function hasSymptom(symptom: NodeFailure['symptom']): Hint['appliesTo'] {
  return ({ cause }) => cause?.symptom === symptom
}

/** A server in protected mode refuses the client's address, whatever its credentials are. */
export function hasWrongCredentials({ cause }: UnhealthyNode): boolean {
  return cause?.code === 'AUTH' && cause.symptom !== 'protectedMode'
}

export function lacksPermission({ cause, lockError }: UnhealthyNode): boolean {
  return cause?.code === 'NOPERM' && cause === lockError
}

function mayNeedNatMap({ cause, hasNatMap }: UnhealthyNode): boolean {
  return cause?.origin === 'announcedAddress' && isConnectionFailure(cause) && !hasNatMap
}

/** Names the server that has the problem. If Sentinels or a cluster replied, it is the server that they point to. */
function describeServer({ name, hasSentinels, isShard, cause }: UnhealthyNode): string {
  if (hasSentinels) return cause?.origin === 'sentinel' ? `the Sentinels of ${name}` : `the primary of ${name}`
  if (cause?.origin === 'announcedAddress' && !isShard) return `the server that ${name} names`
  return name
}
