'use strict'

// Every link within the documentation leads to a file that exists, and to a heading that it has.

const assert = require('node:assert/strict')
const { execFileSync } = require('node:child_process')
const fs = require('node:fs')
const path = require('node:path')
const { test } = require('node:test')

const root = path.join(__dirname, '../../..')
// In a container, the checkout may belong to another user, which git refuses by default.
const pages = execFileSync('git', ['-c', 'safe.directory=*', 'ls-files', '*.md'], { cwd: root, encoding: 'utf8' })
  .trim()
  .split('\n')

/** The anchors that GitHub makes of a page's headings. */
function anchorsOf(file) {
  const text = fs.readFileSync(file, 'utf8').replaceAll(/^```.*?^```/gms, '')
  return [...text.matchAll(/^#+ (.*)$/gm)].map(([, heading]) =>
    heading
      .toLowerCase()
      .replaceAll(/\[(.*?)\]\(.*?\)/g, '$1')
      .replaceAll(/[^\p{L}\p{N} _-]/gu, '')
      .replaceAll(' ', '-'),
  )
}

test('every documentation page and heading that an error message or source comment names exists', () => {
  const code = execFileSync(
    'git',
    ['-c', 'safe.directory=*', 'grep', '-hoE', 'docs/[a-z/-]+\\.md(#[a-z-]+)?', '--', 'lib', 'src', 'crates'],
    {
      cwd: root,
      encoding: 'utf8',
    },
  )
  const named = [...new Set(code.trim().split('\n'))]
  assert.ok(named.length > 0)
  for (const name of named) {
    const [page, anchor] = name.split('#')
    const anchors = anchorsOf(path.join(root, page))
    assert.ok(!anchor || anchors.includes(anchor), name)
  }
})

test('samples with "await using" use "return await", so that the lock is not released early', () => {
  const args = [
    '-c',
    'safe.directory=*',
    'grep',
    '-h',
    '-A3',
    'await using',
    '--',
    'index.d.ts',
    'lib',
    'docs',
    'README.md',
  ]
  const samples = execFileSync('git', args, { cwd: root, encoding: 'utf8' }).split(/^--$/m)
  for (const sample of samples) assert.match(sample, /await using .*\n.*return await /)
})

test('every relative link in the Markdown files leads to an existing file and heading', () => {
  const broken = []
  for (const page of pages) {
    const text = fs.readFileSync(path.join(root, page), 'utf8').replaceAll(/^```.*?^```/gms, '')
    for (const [, target] of text.matchAll(/\]\((?!\w+:)([^)\s]+)\)/g)) {
      const [name, anchor] = target.split('#')
      const file = name ? path.join(root, path.dirname(page), name) : path.join(root, page)
      const isThere = fs.existsSync(file) && (!anchor || anchorsOf(file).includes(anchor))
      if (!isThere) broken.push(`${page}: ${target}`)
    }
  }
  assert.deepEqual(broken, [])
})
