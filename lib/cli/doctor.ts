// `quorlock doctor`: takes a test lock on each node, and reports which nodes are unhealthy and which processes do not
// exclude each other.
//
// The steps are in `doctor/`. `examine.ts` collects facts from each node, `diagnose.ts` derives the node's state from
// them, `warnings.ts` looks for risks that do not stop locking, and `report.ts` formats the result.

import type { Place } from '../admin/keyspace'
import { type Command, type CommonOptions, type ExitCode, JSON_OPTION, type JsonOption } from './command'
import { type DiagnosedNode, diagnoseNodes, hasEnoughVoters, inferRules, type Rules } from './doctor/diagnose'
import { type ExaminedNode, examineNode } from './doctor/examine'
import { formatReport, type Report, toJson } from './doctor/report'
import { findEvictionNotes, findMembershipWarnings, findNodeWarnings, findOtherUsers } from './doctor/warnings'
import { type Membership, readMemberships } from './membership'
import { connectNodes } from './nodes'
import { print } from './print'

interface PlaceDiagnosis {
  nodes: DiagnosedNode[]
  rules: Rules
  membershipsInUse: Membership[]
}

export const command: Command<JsonOption> = {
  positionals: [],
  options: { json: JSON_OPTION },
  exitCodes: {
    0: 'all nodes are healthy, and there are no warnings',
    1: 'a node is unhealthy or quarantined, or there are warnings',
    2: 'too few nodes can vote, so no locks can be granted',
  },
  run,
}

async function run(options: CommonOptions & JsonOption): Promise<ExitCode> {
  const { places, sharded } = await connectNodes(options)
  const readsAllPrefixes = options.prefix === undefined && !sharded
  const diagnoses = await Promise.all(places.map((place) => diagnosePlace(place, readsAllPrefixes)))

  // Some locks are granted as long as one shard grants them.
  const granting = diagnoses.find(({ nodes, rules }) => hasEnoughVoters(nodes, rules))
  const { rules } = granting ?? (diagnoses[0] as PlaceDiagnosis) // there is always at least one place
  const nodes = diagnoses.flatMap((diagnosis) => diagnosis.nodes)
  const memberships = diagnoses.flatMap(({ membershipsInUse }) => membershipsInUse)
  const membershipWarnings = diagnoses.flatMap((place) => findMembershipWarnings(place.membershipsInUse, place.nodes))

  const report: Report = {
    sharded,
    rules,
    nodes,
    grantsLocks: granting !== undefined,
    warnings: [
      ...findNodeWarnings(nodes),
      // All partitions have the same processes, and thus the same warnings about them.
      ...new Map(membershipWarnings.map((warning) => [warning.text, warning])).values(),
    ],
    notes: [...findEvictionNotes(nodes), ...findOtherUsers(memberships, nodes)],
  }

  const code = getExitCode(report)
  print(options.json ? JSON.stringify({ code, ...toJson(report) }) : formatReport(report))
  return code
}

async function diagnosePlace({ nodes, prefixes }: Place, readsAllPrefixes: boolean): Promise<PlaceDiagnosis> {
  const examined: ExaminedNode[] = nodes
  await Promise.all(examined.map((node) => examineNode(node, prefixes)))

  const connected = examined.filter(({ admin }) => admin !== undefined)
  const memberships = await readMemberships(connected, readsAllPrefixes ? undefined : prefixes)
  const membershipsInUse = memberships.filter(({ isInUse }) => isInUse)

  const rules = inferRules(examined.length, memberships)
  return { nodes: diagnoseNodes(examined, rules, memberships), rules, membershipsInUse }
}

function getExitCode({ nodes, grantsLocks, warnings }: Report): ExitCode {
  if (!grantsLocks) return 2
  if (nodes.some(({ state }) => state !== 'up') || warnings.length > 0) return 1
  return 0
}
