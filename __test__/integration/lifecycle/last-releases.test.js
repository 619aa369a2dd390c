'use strict'

// Only the I/O thread writes to the sockets, but a client that closes does not leave its last releases unwritten.

const assert = require('node:assert/strict')
const path = require('node:path')
const { describe, test } = require('node:test')
const { Child } = require('../../../testbed/child')
const { makeCertificates } = require('../../helpers/pem')
const { needsSignals } = require('../../helpers/platform')
const { uniqueKey } = require('../../helpers/quorlock')
const { RedisServer, hasTls } = require('../../../testbed/redis-server')
const { waitFor, withTimeout } = require('../../../testbed/wait')

const SCRIPT = path.join(__dirname, 'fixtures', 'last-releases.js')

async function startServer(t, scheme) {
  const files = scheme === 'rediss' ? makeCertificates() : undefined
  t.after(() => files?.remove())
  const server = await RedisServer.start(files && { tls: { ca: files.ca, ...files.server } })
  t.after(() => server.stop())
  return { server, url: `${scheme}://127.0.0.1:${server.port}${files ? `?ssl_ca_certs=${files.ca}` : ''}` }
}

for (const scheme of ['redis', 'rediss']) {
  const skip = scheme === 'rediss' && !process.env.CI && !hasTls() && 'the server was built without TLS'

  describe(`a process dies right after it has closed its client, over ${scheme}://`, { skip }, () => {
    for (const way of ['close({ timeout: 0 })', 'Client::close() in Rust', 'dropping a Client in Rust']) {
      test(
        `${way} sends the last releases over ${scheme}://, even if the process is killed right afterwards`,
        needsSignals,
        async (t) => {
          const { server, url } = await startServer(t, scheme)
          const key = uniqueKey()
          const child = new Child(SCRIPT, { args: [way, url, key, server.socket] })
          t.after(() => child.stop())
          const { signal, stderr } = await withTimeout(60_000, child.ended, 'the process')
          assert.equal(signal, 'SIGKILL', stderr)

          const isReleased = async () => (await server.command('KEYS', `${key}:*`)).length === 0
          await waitFor(isReleased, { deadline: 5000, what: 'its keys are released' })
        },
      )
    }
  })
}
