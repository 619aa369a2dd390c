#!/usr/bin/env node
// The entry point of `npx quorlock`. It selects the command, parses its arguments, and turns its outcome into an exit
// code.
//
// A command's module is loaded only when the command is used, and this file imports nothing that needs the addon, so
// `quorlock --help` and `quorlock --version` work even where the native addon is missing.

import { type ParsedArguments, parseArguments } from './arguments'
import type { Command, CommonOptions, OptionSpec, OptionSpecs } from './command'

/** `EX_USAGE` and `EX_SOFTWARE` of sysexits.h. */
const EXIT_USAGE = 64
const EXIT_INTERNAL_ERROR = 70

/** The summary of each command. Its module has the same name. */
const COMMANDS = {
  doctor: 'Checks the nodes, and compares the settings of the processes that use them',
  list: 'Lists all locks, or those whose keys match a pattern',
  inspect: 'Shows who holds a key',
  unlock: 'Force-releases a lock',
}

type CommandName = keyof typeof COMMANDS

const COMMON_OPTIONS: OptionSpecs<CommonOptions> = {
  nodes: {
    type: 'string',
    placeholder: 'URLS',
    description: 'comma-separated URLs of the nodes. Default: QUORLOCK_NODES or REDIS_NODE*',
  },
  prefix: { type: 'string', placeholder: 'TEXT', description: 'the keyPrefix of your services' },
  sharded: { type: 'boolean', description: 'for services with sharded: true, on a Redis Cluster' },
  user: {
    type: 'string',
    placeholder: 'NAME',
    description: 'the ACL user. The password is in the URLs or in REDIS_PASSWORD',
  },
  ca: {
    type: 'string',
    placeholder: 'FILE',
    description: 'PEM file with the CA certificates to trust',
  },
  cert: { type: 'string', placeholder: 'FILE', description: 'PEM file with the client certificate' },
  key: { type: 'string', placeholder: 'FILE', description: 'PEM file with its private key' },
  help: { type: 'boolean', short: 'h', description: 'show this help' },
}

class UsageError extends Error {}

async function main(argv: string[]): Promise<void> {
  const [name, ...args] = argv
  if (name === undefined || name === '--help' || name === '-h') return print(formatOverview())
  if (name === '--version') return print(require('../../package.json').version)
  if (!isCommandName(name)) throw new UsageError(`unknown command\n\n${formatOverview()}`)

  const command: Command = require(`./${name}.js`).command
  const { values, positionals } = readArguments(name, command, args)
  if (values.help) return print(formatHelp(name, command))

  const missing = command.positionals[positionals.length]
  if (missing !== undefined && !missing.isOptional) {
    throw new UsageError(`${missing.name} is missing\n\n${formatHelp(name, command)}`)
  }

  process.exitCode = await command.run(values, ...positionals)
}

function isCommandName(name: string): name is CommandName {
  return Object.hasOwn(COMMANDS, name)
}

function readArguments(name: CommandName, command: Command, args: string[]): ParsedArguments {
  try {
    return parseArguments(args, { ...COMMON_OPTIONS, ...command.options }, command)
  } catch (error) {
    throw new UsageError(`${(error as Error).message}\n\n${formatHelp(name, command)}`)
  }
}

function formatOverview(): string {
  return [
    'Usage: quorlock <command> [options]',
    '',
    ...Object.entries(COMMANDS).map(([name, summary]) => `  ${name.padEnd(9)} ${summary}`),
    '',
    '"quorlock <command> --help" shows its options.',
  ].join('\n')
}

function formatHelp(commandName: CommandName, { positionals, options, exitCodes }: Command): string {
  const usage = positionals.map(({ name, isOptional }) => (isOptional ? ` [${name}]` : ` <${name}>`)).join('')
  const allOptions = Object.entries<OptionSpec>({ ...options, ...COMMON_OPTIONS })
  const allExitCodes = Object.entries({ ...exitCodes, [EXIT_USAGE]: 'invalid usage' })

  return [
    `Usage: quorlock ${commandName}${usage} [options]`,
    '',
    `${COMMANDS[commandName]}.`,
    '',
    'Options:',
    ...allOptions.map(([name, spec]) => formatOption(name, spec)),
    '',
    'Exit codes:',
    ...allExitCodes.map(([code, meaning]) => `  ${code.padEnd(4)} ${meaning}`),
  ].join('\n')
}

function formatOption(name: string, spec: OptionSpec): string {
  const short = spec.short === undefined ? '' : `-${spec.short}, `
  const placeholder = spec.type === 'string' ? ` ${spec.placeholder}` : ''
  const syntax = `  ${short}--${name}${placeholder}`
  return `${syntax.padEnd(20)} ${spec.description}`
}

function print(text: string): void {
  process.stdout.write(`${text}\n`)
}

function reportFailure(error: NodeJS.ErrnoException): void {
  const isUsageError =
    error instanceof UsageError || error.code?.startsWith('ERR_INVALID_ARG') || error.code === 'ERR_OUT_OF_RANGE'

  process.stderr.write(`quorlock: ${isUsageError ? error.message : (error.stack ?? error)}\n`)
  process.exitCode = isUsageError ? EXIT_USAGE : EXIT_INTERNAL_ERROR
}

// The reader of a pipe may exit before we do, as in `quorlock list | head`. That must not change how the command ends.
for (const stream of [process.stdout, process.stderr]) {
  stream.on('error', (error: NodeJS.ErrnoException) => {
    if (error.code !== 'EPIPE') throw error
  })
}

main(process.argv.slice(2)).catch(reportFailure)
