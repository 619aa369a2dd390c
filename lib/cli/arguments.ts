// Parses the arguments of a command, and refuses the slips that would otherwise look like a success.
//
// Any argument may be a URL with a password that has landed in the wrong place, so no error quotes one. The commands
// only print an argument that they have found on a server.

import { parseArgs } from 'node:util'
import type { Command, CommonOptions, OptionSpec } from './command'

export interface ParsedArguments {
  values: CommonOptions
  positionals: string[]
}

/** How nodes are written, and keys hardly ever. A key may contain a URL, but does not begin with one of these. */
const NODE_URL = /^(\w+=)?[,'"\s]*((redis|valkey)[a-z+]*|unix):\/\//i
const NODE_ADDRESS = /^,?(.*@)?(localhost|\d+(\.\d+){3}|\[[\da-f:]+\]):\d+,?$/i

const NODES_HINT = 'Name the nodes with --nodes, and separate several with commas: --nodes redis://a,redis://b'

/** Throws an error whose message explains the wrong usage. */
export function parseArguments(args: string[], specs: Record<string, OptionSpec>, command: Command): ParsedArguments {
  const options = Object.fromEntries(
    Object.entries(specs).map(([name, { type, short }]) => {
      return [name, { type, multiple: name === 'nodes', ...(short !== undefined && { short }) }]
    }),
  )

  // The error of a strict `parseArgs` would quote the whole of an unknown option.
  const { tokens } = parseArgs({ args, options, strict: false, tokens: true })
  const given = tokens.filter((token) => token.kind === 'option')
  const unknown = given.find(({ name }) => !Object.hasOwn(specs, name))
  if (unknown !== undefined) throw new Error(explainUnknownOption(unknown.rawName))

  const { values, positionals }: ParsedArguments = parseArgs({ args, options, allowPositionals: true })

  for (const [index, { name, value = '' }] of given.entries()) {
    if (name === 'nodes') continue
    if (given.findIndex((other) => other.name === name) < index) throw new Error(`--${name} is given more than once`)
    if (NODE_URL.test(value)) throw new Error(`--${name} takes no URL. ${NODES_HINT}`)
  }

  // After `--`, the user has said that an argument is a key, whatever it looks like.
  const end = tokens.find(({ kind }) => kind === 'option-terminator')?.index ?? args.length
  for (const token of tokens) {
    if (token.kind === 'positional' && token.index < end && looksLikeNode(token.value, [values.nodes ?? []].flat())) {
      throw new Error(`an argument looks like a node. ${NODES_HINT}. If it is a key, put it last, after --`)
    }
  }
  if (positionals.length > command.positionals.length) throw new Error('too many arguments')

  return { values, positionals }
}

function explainUnknownOption(text: string): string {
  const [name = '', rest = ''] = text.split(/(?=[^a-z-])(.*)/is)
  if (rest === '') return `unknown option ${name}`
  return `unknown option that begins with ${name}. An option and its value are two arguments, or are joined by "="`
}

/** Without a scheme, a host name and port look like a key, so they only count if one of the `nodes` has that port. */
function looksLikeNode(argument: string, nodes: string[]): boolean {
  const port = findBarePort(argument)
  const hasSamePort = port !== undefined && nodes.some((node) => findBarePort(node) === port)
  return hasSamePort || NODE_URL.test(argument) || NODE_ADDRESS.test(argument)
}

/** Returns the port of `host:port`, which may be the last of a list, or be followed by a comma. */
function findBarePort(text: string): string | undefined {
  return /(?:^|,)[\w.-]+:(\d+),?$/.exec(text)?.[1]
}
