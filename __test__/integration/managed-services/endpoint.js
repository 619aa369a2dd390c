'use strict'

// A proxy that gives a real server the restrictions of a managed service. It runs in a worker thread, so it goes on working while a
// test blocks its own event loop.
//
// The proxy never answers a command itself. It replaces the command with a script that gives the wanted reply, which keeps all
// replies in order.

const { createHash } = require('node:crypto')
const { once } = require('node:events')
const net = require('node:net')
const tls = require('node:tls')
const { Worker, isMainThread, parentPort, workerData } = require('node:worker_threads')
const { encode, parse } = require('../../../testbed/resp')

/**
 * @typedef {object} Rules
 * @property {{ cert: string, key: string }} [tls] PEM texts. Like ElastiCache, the endpoint then ignores plain text silently.
 * @property {string[]} [unknown] commands, or commands with their subcommand, that do not exist
 * @property {string[]} [fatal] commands, or commands with their subcommand, on which the endpoint closes the connection
 * @property {string[]} [notInScripts] commands that scripts must not call
 * @property {boolean} [scriptsNeedKeys] a script must name at least one key
 * @property {string[]} [hiddenInfo] the fields that INFO leaves out
 * @property {string} [announce] the host that CLUSTER SLOTS names, with the port of the endpoint
 * @property {boolean} [looksStandalone] INFO and HELLO do not reveal that the server is one of a cluster
 */

/**
 * Starts an endpoint before the server on this port. Resolves with its own port, and the function that stops it.
 *
 * @param {Rules} rules
 */
async function startEndpoint(target, rules) {
  const worker = new Worker(__filename, { workerData: { target, rules } })
  const [port] = await once(worker, 'message')
  return { port, stop: () => worker.terminate() }
}

const replyOf = (expression) => ['EVAL', `return ${expression}`, 0]
const errorOf = (text) => replyOf(`redis.error_reply(${JSON.stringify(text)})`)

/** Returns the function that turns a client's command into the one that the server gets. */
function restrict(rules, port) {
  const { unknown = [], notInScripts = [], hiddenInfo = [] } = rules
  /** The scripts that call a forbidden command, by their hash. */
  const changedScripts = new Map()

  const failing = (source) =>
    notInScripts.reduce(
      (text, name) =>
        text.replaceAll(
          `redis.call('${name}'`,
          "error({ err = 'ERR This Redis command is not allowed from script' }, 0",
        ),
      source,
    )

  const infoOf = (section) => {
    const hidden = hiddenInfo.map((name) => `:gsub('\\n${name}:[^\\n]*', '')`).join('')
    const mode = rules.looksStandalone ? ":gsub('_mode:cluster', '_mode:standalone')" : ''
    return replyOf(`(redis.call('INFO', ${JSON.stringify(section)})${hidden}${mode})`)
  }

  return (words) => {
    const [name, sub] = words.slice(0, 2).map((word) => word.toUpperCase())
    if (unknown.includes(name) || unknown.includes(`${name} ${sub}`)) return errorOf(`ERR unknown command '${name}'`)
    if (name === 'INFO') return infoOf(words[1] ?? 'default')
    if (name === 'CLUSTER' && sub === 'SLOTS' && rules.announce !== undefined) {
      return replyOf(`{{0, 16383, {'${rules.announce}', ${port}, '${'a'.repeat(40)}'}}}`)
    }

    if (name === 'SCRIPT' && sub === 'LOAD' && failing(words[2]) !== words[2]) {
      changedScripts.set(createHash('sha1').update(words[2]).digest('hex'), failing(words[2]))
    }
    if (name !== 'EVAL' && name !== 'EVALSHA') return words
    if (rules.scriptsNeedKeys && words[2] === '0')
      return errorOf('ERR Lua scripts without any input keys are not supported.')
    const source = name === 'EVAL' ? failing(words[1]) : changedScripts.get(words[1])
    return source === undefined ? words : ['EVAL', source, ...words.slice(2)]
  }
}

function relay(client, target, rules, change) {
  const server = net.connect({ port: target, host: '127.0.0.1', noDelay: true })
  for (const socket of [client, server]) {
    socket.on('error', () => {})
    socket.on('close', () => [client, server].map((one) => one.destroy()))
  }

  let text = ''
  client.on('data', (chunk) => {
    text += chunk.toString('latin1')
    // A TLS handshake, or an inline command.
    if (!text.startsWith('*')) return client.destroy()

    let commands = ''
    for (let command = parse(text, 0); command !== undefined; command = text === '' ? undefined : parse(text, 0)) {
      const line = `${command.value.join(' ').toUpperCase()} `
      if (rules.fatal?.some((name) => line.startsWith(`${name} `))) return client.destroy()
      commands += encode(change(command.value))
      text = text.slice(command.next)
    }
    server.write(commands)
  })

  const hideMode = (chunk) =>
    Buffer.from(chunk.toString('latin1').replace('mode\r\n$7\r\ncluster', 'mode\r\n$10\r\nstandalone'), 'latin1')
  server.on('data', (chunk) => client.write(rules.looksStandalone ? hideMode(chunk) : chunk))
}

const TLS_HANDSHAKE = 0x16

async function serve({ target, rules }) {
  const listener = net.createServer({ noDelay: true }).listen(0, '127.0.0.1')
  await once(listener, 'listening')
  const { port } = listener.address()
  const change = restrict(rules, port)
  const accept = (client) => relay(client, target, rules, change)

  const secure = rules.tls && tls.createServer(rules.tls, accept)
  listener.on('connection', (socket) => {
    if (!secure) return accept(socket)
    socket.on('error', () => {})
    socket.once('data', (chunk) => {
      if (chunk[0] !== TLS_HANDSHAKE) return
      socket.pause().unshift(chunk)
      secure.emit('connection', socket)
    })
  })
  parentPort.postMessage(port)
}

if (!isMainThread) serve(workerData)

module.exports = { startEndpoint }
