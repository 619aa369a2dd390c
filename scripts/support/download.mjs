// Downloads a file whose content is pinned by a checksum.

import { createHash } from 'node:crypto'
import { writeFileSync } from 'node:fs'

/** Writes the file to `path` only if it has the expected checksum. */
export async function download({ url, sha256 }, path) {
  const response = await fetch(url)
  if (!response.ok) throw new Error(`${url} could not be downloaded: HTTP ${response.status}.`)

  const content = Buffer.from(await response.arrayBuffer())
  const actual = createHash('sha256').update(content).digest('hex')
  if (actual !== sha256) throw new Error(`${url} has the SHA-256 checksum ${actual} instead of ${sha256}.`)

  writeFileSync(path, content)
}
