'use strict'

// One direction of a TCP proxy, with its faults. See ./proxy.js.

/** Decides when and how each chunk is delivered, for one direction of all connections. */
class Direction {
  #mode = { kind: 'pass' }
  #held = []
  #delayed = new Set()
  #slices = []
  #pumping = false

  get mode() {
    return this.#mode.kind
  }

  /** Delivers everything at once, beginning with the chunks that were held or delayed: TCP keeps their order. */
  pass() {
    this.#mode = { kind: 'pass' }
    for (const deliver of this.#delayed) deliver()
    for (const [deliver, chunk] of this.#held.splice(0)) deliver(chunk)
  }

  hold() {
    this.#mode = { kind: 'hold' }
  }

  swallow() {
    this.#mode = { kind: 'swallow' }
  }

  delay(ms) {
    this.#mode = { kind: 'delay', ms }
  }

  slice(bytes) {
    this.#mode = { kind: 'slice', bytes }
  }

  corrupt(replace) {
    this.#mode = { kind: 'corrupt', replace }
  }

  /** Sends one slice per turn of the event loop, so that the kernel does not join them again. */
  #pump() {
    if (this.#pumping) return
    this.#pumping = true
    const next = () => {
      const slice = this.#slices.shift()
      if (!slice) {
        this.#pumping = false
        return
      }
      slice[0](slice[1])
      setImmediate(next)
    }
    next()
  }

  /** Passes a chunk to `deliver` according to the current mode, or calls `onDrop` if the chunk is swallowed. */
  forward(chunk, deliver, onDrop) {
    switch (this.#mode.kind) {
      case 'pass':
        return deliver(chunk)
      case 'hold':
        return this.#held.push([deliver, chunk])
      case 'swallow':
        onDrop()
        return undefined
      case 'delay': {
        const deliverDelayed = () => this.#delayed.delete(deliverDelayed) && deliver(chunk)
        this.#delayed.add(deliverDelayed)
        return setTimeout(deliverDelayed, this.#mode.ms)
      }
      case 'slice': {
        const { bytes } = this.#mode
        for (let at = 0; at < chunk.length; at += bytes) this.#slices.push([deliver, chunk.subarray(at, at + bytes)])
        return this.#pump()
      }
      case 'corrupt': {
        const replaced = this.#mode.replace(chunk)
        return replaced == null ? undefined : deliver(Buffer.from(replaced))
      }
    }
  }
}

module.exports = { Direction }
