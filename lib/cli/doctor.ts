// `quorlock doctor`: reports whether locks can be granted, which nodes are unhealthy, and which processes do not
// exclude each other.
//
// The steps are in `doctor/`. `examine.ts` collects facts from each node, `diagnose.ts` derives the node's state from
// them, `warnings.ts` looks for risks that do not stop locking, and `report.ts` formats the result, with the advice of
// `hints.ts`.

import { type Command, type CommonOptions, type ExitCode, JSON_OPTION, type JsonOption } from './command'
import { diagnoseNodes, inferRules } from './doctor/diagnose'
import { type ExaminedNode, examineNode } from './doctor/examine'
import { formatReport, type Report, toJson } from './doctor/report'
import { findEvictionNotes, findMembershipWarnings, findNodeWarnings, findOtherUsers } from './doctor/warnings'
import { readMemberships } from './membership'
import { connectNodes } from './nodes'
import { print } from './print'

export const command: Command<JsonOption> = {
  positionals: [],
  options: { json: JSON_OPTION },
  exitCodes: {
    0: 'all nodes are healthy, and there are no warnings',
    1: 'locks are granted, but a node is unhealthy or there are warnings',
    2: 'no locks can be granted',
  },
  run,
}

async function run(options: CommonOptions & JsonOption): Promise<ExitCode> {
  const examined: ExaminedNode[] = await connectNodes(options)
  await Promise.all(examined.map((node) => examineNode(node, options.prefix ?? '')))

  const connected = examined.filter(({ admin }) => admin !== undefined)
  const memberships = await readMemberships(connected, options.prefix)
  const membershipsInUse = memberships.filter(({ isInUse }) => isInUse)

  const rules = inferRules(examined.length, memberships)
  const { nodes, forecast } = diagnoseNodes(examined, rules, memberships)
  const report: Report = {
    rules,
    nodes,
    forecast,
    warnings: [...findNodeWarnings(nodes, rules), ...findMembershipWarnings(membershipsInUse, nodes)],
    notes: [...findEvictionNotes(nodes), ...findOtherUsers(membershipsInUse, nodes)],
  }

  const code = getExitCode(report)
  print(options.json ? JSON.stringify({ code, ...toJson(report) }) : formatReport(report))
  return code
}

function getExitCode({ nodes, forecast, warnings }: Report): ExitCode {
  if (forecast.longestTtl === 0) return 2
  if (nodes.some(({ state }) => state !== 'up') || warnings.length > 0) return 1
  return 0
}
