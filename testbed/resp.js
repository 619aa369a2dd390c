'use strict'

// A raw Redis client for assertions. It shares no code with the client under test, so it shows what the server holds
// and not what the library believes.

const net = require('node:net')

class ReplyError extends Error {}

/**
 * Parses one reply in `text` (latin1) from `at` on. Returns `{ value, next }`, or undefined if the reply is incomplete.
 */
function parse(text, at) {
  const end = text.indexOf('\r\n', at)
  if (end < 0) return undefined
  const line = text.slice(at + 1, end)
  const next = end + 2
  switch (text[at]) {
    case '+':
      return { value: line, next }
    case '-':
      return { value: new ReplyError(line), next }
    case ':':
      return { value: Number(line), next }
    case '$': {
      const length = Number(line)
      if (length < 0) return { value: null, next }
      if (text.length < next + length + 2) return undefined
      return { value: Buffer.from(text.slice(next, next + length), 'latin1').toString(), next: next + length + 2 }
    }
    case '*': {
      if (Number(line) < 0) return { value: null, next }
      const value = []
      let position = next
      for (let i = 0; i < Number(line); i++) {
        const item = parse(text, position)
        if (!item) return undefined
        value.push(item.value)
        position = item.next
      }
      return { value, next: position }
    }
    default:
      throw new Error(`not a reply: ${JSON.stringify(text.slice(at, at + 40))}`)
  }
}

/** Encodes one command. */
function encode(args) {
  const parts = [`*${args.length}\r\n`]
  for (const arg of args) {
    const text = String(arg)
    parts.push(`$${Buffer.byteLength(text)}\r\n${text}\r\n`)
  }
  return parts.join('')
}

class RespClient {
  #socket
  #text = ''
  #waiting = []
  #idle = false

  /** Connects to `address`, which is `{ port }` or `{ path }` with an optional `password`. */
  static async connect(address) {
    const client = new RespClient()
    await client.#open(address)
    if (address.password) await client.command('AUTH', address.password)
    return client
  }

  #open(address) {
    return new Promise((resolve, reject) => {
      const socket = net.connect(address.path ? { path: address.path } : { host: '127.0.0.1', port: address.port })
      this.#socket = socket
      socket.once('connect', resolve)
      socket.on('data', (chunk) => this.#read(chunk))
      socket.on('error', (error) => {
        reject(error)
        this.#fail(error)
      })
      socket.on('close', () => this.#fail(new Error('connection closed')))
    })
  }

  #read(chunk) {
    this.#text += chunk.toString('latin1')
    for (;;) {
      const reply = this.#text && parse(this.#text, 0)
      if (!reply) return
      this.#text = this.#text.slice(reply.next)
      const waiter = this.#waiting.shift()
      if (this.#idle && this.#waiting.length === 0) this.#socket.unref()
      if (reply.value instanceof ReplyError) waiter?.reject(reply.value)
      else waiter?.resolve(reply.value)
    }
  }

  get closed() {
    return this.#socket.destroyed
  }

  #fail(error) {
    for (const waiter of this.#waiting.splice(0)) waiter.reject(error)
  }

  command(...args) {
    return new Promise((resolve, reject) => {
      if (this.closed) throw new Error('connection closed')
      this.#waiting.push({ resolve, reject })
      if (this.#idle) this.#socket.ref()
      this.#socket.write(encode(args))
    })
  }

  /** Keeps the process alive only while a reply is awaited, for clients that live as long as their server. */
  unref() {
    this.#idle = true
    this.#socket.unref()
    return this
  }

  close() {
    this.#socket.destroy()
  }
}

module.exports = { RespClient, encode, parse }
