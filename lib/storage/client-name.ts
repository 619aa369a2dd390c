// Builds the name of this process, such as `orders@pod-7f9c:17`. It names the connections and is stored in the value of
// each lock (see `lock-value.ts`), so that error messages and operators can tell who holds a key.

import os from 'node:os'
import path from 'node:path'

// A refused call reads only the first 128 bytes of the holder's value, so the whole value has to fit into those.
const MAX_SERVICE_CHARS = 32
const HOST_HEAD_CHARS = 8
const HOST_TAIL_CHARS = 36

/** Returns `service@host:pid`. */
export function createClientName(service: string = getDefaultServiceName()): string {
  const host = shortenHost(sanitize(readHostName()))
  const shortService = sanitize(service.replace(/^@/, '')).slice(0, MAX_SERVICE_CHARS)
  return `${shortService}@${host}:${process.pid}`
}

/** Deno refuses to tell the host name without `--allow-sys`. The name is only informative, so locks work without it. */
function readHostName(): string {
  try {
    return os.hostname()
  } catch {
    return 'unknown'
  }
}

function sanitize(part: string): string {
  return part.replace(/[^A-Za-z0-9._-]/g, '-')
}

/** Drops the domain of a long name, and then its middle, since hosts tend to differ at the start or at the end. */
function shortenHost(hostname: string): string {
  if (hostname.length <= HOST_HEAD_CHARS + HOST_TAIL_CHARS) return hostname

  const [host = ''] = hostname.split('.')
  return host.slice(0, HOST_HEAD_CHARS) + host.slice(HOST_HEAD_CHARS).slice(-HOST_TAIL_CHARS)
}

function getDefaultServiceName(): string {
  return process.env.OTEL_SERVICE_NAME || path.parse(process.argv[1] ?? '').name || 'node'
}
