'use strict'

// Records who held which key and when, so that history-checker.js can verify the histories of all processes together.
// Each process appends one line of JSON per event to its own file. Writes are synchronous, so the history survives even
// if the process is killed.
//
//   const recorder = new Recorder(folder, 'worker 3')
//   recorder.granted(lock)            // call this as soon as the lock is acquired; a later loss is then recorded too
//   recorder.held(lock)               // the holder still relies on the lock, which renewals may have extended
//   recorder.releasing(lock)          // call this before release(): from here on, nobody relies on the lock
//   recorder.lost(lock)               // the holder found that it lost the lock
//   await recorder.section(lock, fn)  // granted, fn(lock), releasing: for the function of a withLock
//
// For a shared lock, also pass the call's options to `granted` and `section`.
//
// Times are microseconds of CLOCK_MONOTONIC (`process.hrtime`). All processes of a machine share this clock, and
// changes of the wall clock do not move it. The recorder reads the clock before it asks the lock for its remaining
// time. If the process is suspended between the two, the recorded validity is too short, never too long.

const { randomUUID } = require('node:crypto')
const fs = require('node:fs')
const os = require('node:os')
const path = require('node:path')
const { findToken } = require('./token')

class Recorder {
  #file
  #holds = new WeakMap()

  /** `holder` is only for people to read, and need not be unique. */
  constructor(folder, holder = `process ${process.pid}`) {
    this.holder = holder
    this.path = path.join(folder, `${randomUUID()}.jsonl`)
    this.#file = fs.openSync(this.path, 'ax')
  }

  #write(what, lock, { shared } = {}) {
    if (this.#file === undefined) return
    const at = Number(process.hrtime.bigint() / 1000n)
    const until = at + Math.floor(lock.remaining * 1000)
    // A lease can be handed over within a process and keeps its ID, so each hold needs an ID of its own.
    if (what === 'granted') this.#holds.set(lock, randomUUID())
    const hold = this.#holds.get(lock)
    if (!hold) throw new Error(`${what}, but never granted: ${lock.key}`)
    const { holder } = this
    const { id, signal } = lock
    const token = findToken(lock)
    // Each permit of a key with a limit has one holder at a time.
    const key = lock.permit > 0 ? `${lock.key}:quorlock:permit:${lock.permit}` : lock.key
    const reason = signal?.aborted ? signal.reason.reason : undefined
    const line = { at, what, holder, hold, key, id, token, until, reason, shared }
    fs.writeSync(this.#file, `${JSON.stringify(line)}\n`)
  }

  granted(lock, options) {
    this.#write('granted', lock, options)
    lock.signal?.addEventListener('abort', () => {
      if (lock.signal.reason?.name !== 'AbortError') this.lost(lock)
    })
  }

  held(lock) {
    this.#write('held', lock)
  }

  releasing(lock) {
    this.#write('releasing', lock)
  }

  lost(lock) {
    this.#write('lost', lock)
  }

  async section(lock, fn, options) {
    this.granted(lock, options)
    try {
      return await fn(lock)
    } finally {
      this.releasing(lock)
    }
  }

  close() {
    if (this.#file !== undefined) fs.closeSync(this.#file)
    this.#file = undefined
  }
}

/** Creates a directory for the histories of test `t`, and removes it after the test. */
function createHistoryDir(t) {
  const folder = fs.mkdtempSync(path.join(os.tmpdir(), 'quorlock-records-'))
  t.after(() => fs.rmSync(folder, { recursive: true, force: true }))
  return folder
}

module.exports = { Recorder, createHistoryDir }
