'use strict'

// A TCP proxy in this process, in front of one server. Each direction has its own faults. A fault affects existing and
// new connections until the test ends it:
//
//   const proxy = await TcpProxy.start(server.port)
//   proxy.toServer.swallow()          // requests are lost, the connection stays open (a partition in one direction)
//   proxy.toClient.hold()             // holds replies back; proxy.toClient.pass() delivers them
//   proxy.toClient.delay(50)          // every chunk arrives 50 ms later, in order
//   proxy.toClient.slice(1)           // one byte at a time
//   proxy.toClient.corrupt(fn)        // replaces each chunk with fn(chunk); null drops it
//   proxy.halfOpen()                  // swallows both directions without a FIN, as if the peer had vanished
//   proxy.vanish()                    // the same for existing connections; new ones work, as after a failover
//   proxy.reset()                     // RST on every connection
//   proxy.refuse() / proxy.accept()   // refuses connections / accepts them again, on the same port
//   proxy.loseReply('SET')            // the server gets the next request with these bytes, but its reply is lost

const net = require('node:net')
const { once } = require('node:events')
const { Direction } = require('./proxy-stream')
const { freePort } = require('./ports')

/**
 * Sends a RST, unless the socket is already shutting down, in which case Node.js would leak the handle and never exit.
 */
function resetSocket(socket) {
  if (socket.writableEnded) socket.destroy()
  else socket.resetAndDestroy()
}

class TcpProxy {
  #server
  #pairs = new Set()
  /** A client's socket outlives its pair if the proxy swallows the news that the server has closed. */
  #clients = new Set()
  #repliesToDrop = []

  constructor(port, target) {
    this.port = port
    this.target = target
    this.toServer = new Direction()
    this.toClient = new Direction()
    /** Connections accepted since the start. */
    this.accepted = 0
    /** Bytes that the clients sent, including lost ones. */
    this.received = 0
  }

  /** Starts a proxy in front of 127.0.0.1:`target`, or of the unix socket at that path. */
  static async start(target) {
    for (;;) {
      const proxy = new TcpProxy(await freePort(), target)
      try {
        await proxy.accept()
        return proxy
      } catch (error) {
        // Another process took the port in the meantime. Try the next one.
        if (error.code !== 'EADDRINUSE') throw error
      }
    }
  }

  get url() {
    return `redis://127.0.0.1:${this.port}`
  }

  get connections() {
    return this.#pairs.size
  }

  /** Listens (again) on the port of this proxy. */
  async accept() {
    if (this.#server) return
    const server = net.createServer({ noDelay: true }, (client) => this.#join(client))
    server.listen({ port: this.port, host: '127.0.0.1' })
    await once(server, 'listening')
    this.#server = server.unref()
  }

  /** The kernel refuses new connections. Existing ones are reset. */
  async refuse() {
    const server = this.#server
    this.#server = undefined
    server?.close()
    this.reset()
    if (server) await once(server, 'close')
  }

  reset() {
    this.#resetIf(() => true)
  }

  #resetIf(predicate) {
    for (const pair of this.#pairs) {
      if (!predicate(pair)) continue
      resetSocket(pair.client)
      pair.upstream.destroy()
    }
  }

  halfOpen() {
    this.toServer.swallow()
    this.toClient.swallow()
  }

  vanish() {
    for (const pair of this.#pairs) pair.isGone = true
  }

  /**
   * Ends all faults in both directions. Connections that lost bytes are reset, because TCP never continues after a gap.
   */
  heal() {
    this.#resetIf((pair) => pair.gap)
    this.toServer.pass()
    this.toClient.pass()
    this.#repliesToDrop = []
  }

  /**
   * Lets the server execute the next request that contains `bytes`, and resets the connection before the reply arrives.
   * Resolves after that.
   */
  loseReply(bytes) {
    return new Promise((resolve) => this.#repliesToDrop.push({ bytes, resolve }))
  }

  #connect(options) {
    const isPath = typeof this.target === 'string'
    return net.connect({ ...options, ...(isPath ? { path: this.target } : { port: this.target, host: '127.0.0.1' }) })
  }

  #join(client) {
    this.accepted += 1
    const upstream = this.#connect({ noDelay: true })
    const pair = { client, upstream, lose: undefined, gap: false, isGone: false }
    const onDrop = () => {
      pair.gap = true
    }
    this.#pairs.add(pair)
    this.#clients.add(client)
    client.on('close', () => this.#clients.delete(client))
    client.on('data', (chunk) => {
      this.received += chunk.length
      if (pair.isGone) return onDrop()
      const at = this.#repliesToDrop.findIndex(({ bytes }) => chunk.includes(bytes))
      if (at >= 0) pair.lose = this.#repliesToDrop.splice(at, 1)[0].resolve
      this.toServer.forward(chunk, (bytes) => upstream.writable && upstream.write(bytes), onDrop)
    })
    upstream.on('data', (chunk) => {
      if (pair.isGone) return onDrop()
      if (pair.lose) {
        resetSocket(client)
        upstream.destroy()
        pair.lose()
        return
      }
      this.toClient.forward(chunk, (bytes) => client.writable && client.write(bytes), onDrop)
    })
    for (const [one, other] of [
      [client, upstream],
      [upstream, client],
    ]) {
      one.on('error', () => {})
      one.on('end', () => {
        if (!pair.isGone && this.toServer.mode !== 'swallow' && this.toClient.mode !== 'swallow') other.end()
      })
      one.on('close', () => {
        if (one === upstream && pair.isGone) return // the client must not notice, and stop() still needs the pair
        this.#pairs.delete(pair)
        if (one === client) upstream.destroy()
        else if (this.toClient.mode === 'pass') client.destroy()
      })
    }
  }

  /** Ends the proxy and all its connections. */
  async stop() {
    const refusing = this.refuse()
    for (const client of this.#clients) client.destroy()
    await refusing
  }
}

module.exports = { TcpProxy }
