'use strict'

// A proxy in this process that answers chosen commands with an error, as gateways and managed services do:
//
//   const proxy = await ErrorProxy.start(t, server.port)
//   proxy.failWith(() => 'upstream failure')                            // every command fails
//   proxy.failWith(([name], connection) => connection === 1 && 'NOAUTH') // only those of the first connection
//   proxy.failWith(() => false)                                         // none does
//
// It replaces such a command with a script that returns the error, so the server keeps all replies in order.

const net = require('node:net')
const { once } = require('node:events')
const { encode, parse } = require('./resp')

class ErrorProxy {
  /** How many connections the proxy has accepted, which is also the number of the latest. */
  accepted = 0

  #target
  #listener = net.createServer({ noDelay: true }, (client) => this.#relay(client))
  /** The sockets of the clients, by the number of their connection. */
  #clients = new Map()
  #chooseError = () => false

  /** Starts a proxy in front of 127.0.0.1:`target`, which ends with test `t`. */
  static async start(t, target) {
    const proxy = new ErrorProxy()
    proxy.#target = target
    await once(proxy.#listener.listen(0, '127.0.0.1'), 'listening')

    t.after(() => {
      proxy.#listener.close()
      proxy.disconnect()
    })
    return proxy
  }

  get port() {
    return this.#listener.address().port
  }

  get url() {
    return `redis://127.0.0.1:${this.port}`
  }

  /** The numbers of the connections that are open. */
  get connections() {
    return [...this.#clients.keys()]
  }

  /** `chooseError` gets the words of each command and the number of its connection, and returns an error or false. */
  failWith(chooseError) {
    this.#chooseError = chooseError
  }

  disconnect() {
    for (const client of this.#clients.values()) client.destroy()
  }

  #relay(client) {
    this.accepted += 1
    const connection = this.accepted
    this.#clients.set(connection, client)

    const server = net.connect({ port: this.#target, host: '127.0.0.1', noDelay: true })
    server.pipe(client)
    for (const socket of [client, server]) {
      socket.on('error', () => {})
      socket.on('close', () => {
        this.#clients.delete(connection)
        client.destroy()
        server.destroy()
      })
    }

    let unread = ''
    client.on('data', (chunk) => {
      unread += chunk.toString('latin1')

      let commands = ''
      for (let command = parse(unread, 0); command !== undefined; command = parse(unread, 0)) {
        const error = this.#chooseError(command.value, connection)
        commands += error ? encode(['EVAL', 'return { err = ARGV[1] }', 0, error]) : unread.slice(0, command.next)
        unread = unread.slice(command.next)
      }
      server.write(commands, 'latin1')
    })
  }
}

module.exports = { ErrorProxy }
