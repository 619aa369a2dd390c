#!/usr/bin/env node
// `npx quorlock`: finds the command, reads its options, and turns its outcome into an exit code.

import { parseArgs } from 'node:util'

const COMMANDS = {
  doctor: 'Checks the nodes, and finds processes that use other ones',
  list: 'Lists all locks, or those whose keys match a pattern',
  inspect: 'Shows who holds a key',
  unlock: 'Takes a lock away from its holder',
}

/** The options that all commands have. */
const COMMON = {
  nodes: {
    type: 'string',
    value: 'URLS',
    text: 'the nodes, with commas between them. Default: QUORLOCK_NODES, REDIS_NODE* or REDIS_URL',
  },
  prefix: { type: 'string', value: 'TEXT', text: 'the keyPrefix of your services' },
  user: { type: 'string', value: 'NAME', text: 'the ACL user. The password is in the URLs or in REDIS_PASSWORD' },
  ca: { type: 'string', value: 'FILE', text: 'PEM file with the certificates that sign those of the nodes' },
  cert: { type: 'string', value: 'FILE', text: 'PEM file with your certificate' },
  key: { type: 'string', value: 'FILE', text: 'PEM file with its private key' },
  help: { type: 'boolean', short: 'h', text: 'show this text' },
}

const WRONG_USAGE = 64

class UsageError extends Error {}

async function main(words) {
  const [name, ...rest] = words
  if (name === undefined || name === '--help' || name === '-h') return print(overview())
  if (name === '--version') return print(require('../../package.json').version)
  if (!Object.hasOwn(COMMANDS, name)) throw new UsageError(`the first word is no command\n\n${overview()}`)
  const command = require(`./${name}.js`).command
  const { values, positionals } = parse(name, command, rest)
  if (values.help) return print(helpOf(name, command))
  if (positionals.length < (command.needed ?? command.words.length))
    throw new UsageError(`${command.words[positionals.length]} is missing\n\n${helpOf(name, command)}`)
  process.exitCode = await command.run(values, ...positionals)
}

function parse(name, command, words) {
  const options = Object.fromEntries(
    Object.entries({ ...COMMON, ...command.options }).map(([option, { type, short }]) => [
      option,
      short === undefined ? { type } : { type, short },
    ]),
  )
  try {
    const parsed = parseArgs({ args: words, options, allowPositionals: true })
    // These may be addresses without their --nodes, so the error does not show them.
    if (parsed.positionals.length > command.words.length) throw new Error('too many words without an option')
    return parsed
  } catch (error) {
    throw new UsageError(`${error.message}\n\n${helpOf(name, command)}`)
  }
}

function overview() {
  const commands = Object.entries(COMMANDS).map(([name, text]) => `  ${name.padEnd(9)} ${text}`)
  return `Usage: quorlock <command> [options]\n\n${commands.join('\n')}\n\n"quorlock <command> --help" shows its options.`
}

function helpOf(name, { words, usage = words.map((word) => ` <${word}>`).join(''), options, exits }) {
  const lines = Object.entries({ ...options, ...COMMON }).map(([option, { short, value, text }]) => {
    const left = `  ${short ? `-${short}, ` : ''}--${option}${value ? ` ${value}` : ''}`
    return `${left.padEnd(20)} ${text}`
  })
  const codes = Object.entries(exits).map(([code, text]) => `  ${code.padEnd(4)} ${text}`)
  const head = `Usage: quorlock ${name}${usage} [options]\n\n${COMMANDS[name]}.`
  return `${head}\n\nOptions:\n${lines.join('\n')}\n\nExit codes:\n${codes.join('\n')}\n  ${WRONG_USAGE}   wrong usage`
}

const print = (text) => process.stdout.write(`${text}\n`)

// The reader of a pipe may end first, as in `quorlock list | head`. The command still ends as it would have.
for (const stream of [process.stdout, process.stderr]) {
  stream.on('error', (error) => {
    if (error.code !== 'EPIPE') throw error
  })
}

main(process.argv.slice(2)).catch((error) => {
  const isUsage =
    error instanceof UsageError || error.code?.startsWith('ERR_INVALID_ARG') || error.code === 'ERR_OUT_OF_RANGE'
  process.stderr.write(`quorlock: ${isUsage ? error.message : (error.stack ?? error)}\n`)
  process.exitCode = isUsage ? WRONG_USAGE : 70
})
