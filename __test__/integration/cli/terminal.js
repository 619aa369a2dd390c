'use strict'

// Gives `quorlock` a terminal, by means of the program `script`.

const { spawn, spawnSync } = require('node:child_process')
const { once } = require('node:events')
const { main } = require('./command')

const QUORLOCK = `"${process.execPath}" "${main}"`
const hasScript = process.platform === 'linux' && spawnSync('script', ['--version']).status === 0

/** Runs a shell command in a terminal, where `unlock` asks for confirmation. `shown` is its output so far. */
function runInTerminal(t, urls, command) {
  // The user's own shell may have another syntax, and a dumb terminal has no line editing.
  const env = { ...process.env, SHELL: '/bin/sh', TERM: 'xterm', QUORLOCK_NODES: urls.join() }
  const child = spawn('script', ['--quiet', '--return', '--command', command, '/dev/null'], { env })
  t.after(() => child.kill('SIGKILL'))

  const terminal = { shown: '', type: (keys) => child.stdin.write(keys), closed: once(child, 'close') }
  child.stdout.on('data', (text) => {
    terminal.shown += text
  })
  return terminal
}

module.exports = { hasScript, QUORLOCK, runInTerminal }
