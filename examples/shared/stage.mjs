// Serves an example's web page, streams its state, and handles its buttons. This runs in the launcher, so the page
// stays up when a process of the service is killed. It listens only on localhost, because the page can stop servers.

import { spawn } from 'node:child_process'
import { existsSync } from 'node:fs'
import { readFile } from 'node:fs/promises'
import { createServer } from 'node:http'
import { extname } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'

const HOST = '127.0.0.1'
const EVERY_MS = 100
const TYPES = { '.html': 'text/html', '.css': 'text/css', '.js': 'text/javascript', '.svg': 'image/svg+xml' }
const POLICY = "default-src 'self'; style-src 'self' 'unsafe-inline'; frame-ancestors 'none'"
const COMMON = new URL('./page/', import.meta.url)

// Checking the Host header keeps other sites from reading the state or pressing buttons through DNS rebinding.
const isFromHere = ({ headers }) => /^(localhost|127\.0\.0\.1):\d+$/.test(headers.host)

/**
 * Resolves with the page's URL. If the port is in use, a free one is chosen instead. If `look` or an action fails, the
 * error is printed and shown on the page.
 *
 * @param {object} stage
 *   `page`: the URL of the folder with the page
 *   `look()`: resolves with what the page shows
 *   `actions`: what its buttons do, by name. Each gets the object that the page sends
 */
export async function openStage({ page, port, look, actions }) {
  const streams = new Set()
  /** The message of the latest error, which a page that connects later must show, too. */
  let failure
  const report = (error) => {
    if (error.message !== failure) console.error(error) // `look` may fail in the same way ten times a second
    failure = error.message
  }
  const answer = async (request, response) => {
    const { pathname } = new URL(request.url, 'http://stage')
    if (!isFromHere(request)) return response.writeHead(403).end()
    if (pathname === '/events') {
      response.writeHead(200, { 'content-type': 'text/event-stream', 'cache-control': 'no-store' })
      streams.add(response)
      return response.once('close', () => streams.delete(response))
    }
    const action = actions[pathname.slice('/do/'.length)]
    if (request.method === 'POST' && action) {
      // Browsers do not let other sites send this content type without CORS, which prevents request forgery.
      if (request.headers['content-type'] !== 'application/json') return response.writeHead(403).end()
      await action(JSON.parse(Buffer.concat(await request.toArray()).toString()))
      return response.writeHead(204).end()
    }
    const name = pathname === '/' ? 'index.html' : pathname.slice(1)
    const file = /^[\w-]+\.\w+$/.test(name) && [page, COMMON].map((folder) => new URL(name, folder)).find(existsSync)
    if (!file) return response.writeHead(404).end()
    const headers = { 'content-type': `${TYPES[extname(name)]}; charset=utf-8`, 'content-security-policy': POLICY }
    return response.writeHead(200, headers).end(await readFile(file))
  }
  const server = createServer((request, response) => {
    answer(request, response).catch((error) => {
      report(error)
      response.writeHead(500).end(error.message)
    })
  })
  const listen = (on) => new Promise((resolve, reject) => server.once('error', reject).listen(on, HOST, resolve))
  await listen(port).catch((error) => {
    if (error.code !== 'EADDRINUSE') throw error
    return listen(0)
  })

  const tell = async () => {
    for (;;) {
      await sleep(EVERY_MS)
      const data = await look().catch(report)
      for (const stream of streams) {
        if (data) stream.write(`data: ${JSON.stringify(data)}\n\n`)
        if (failure !== undefined) stream.write(`event: failure\ndata: ${JSON.stringify(failure)}\n\n`)
      }
    }
  }
  tell()
  const url = `http://${HOST}:${server.address().port}`
  showPage(url)
  return url
}

/** If another program has started this one, as the tests do, tells it where the page and the servers are. */
export function tellLauncher({ url, env, api }) {
  if (!process.send) return
  process.once('disconnect', () => process.exit(1))
  process.send({ url, env, api })
}

/** Opens the page in the user's browser. Failures are ignored, because the URL is printed anyway. */
function showPage(url) {
  const program = { darwin: 'open', linux: process.env.DISPLAY && 'xdg-open' }[process.platform]
  if (!process.stdout.isTTY || !program) return
  const browser = spawn(program, [url], { stdio: 'ignore', detached: true })
  browser.on('error', () => {})
  browser.unref()
}
