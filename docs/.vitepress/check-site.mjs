// Tests the built site. `npm run docs -- build` runs this file after VitePress, which has already failed on any link to
// a page that does not exist.

import assert from 'node:assert/strict'
import { readdirSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { test } from 'node:test'
import { pathToFileURL } from 'node:url'
import MiniSearch from 'minisearch'
import { searchOptions } from './search.mjs'
import { sidebar } from './sidebar.mjs'

const dist = path.join(import.meta.dirname, 'dist')
const base = process.env.QUORLOCK_DOCS_BASE ?? '/'
const files = readdirSync(dist, { recursive: true }).map((name) => name.replaceAll(path.sep, '/'))
const pages = new Map(
  files.filter((name) => name.endsWith('.html')).map((name) => [name, readFileSync(path.join(dist, name), 'utf8')]),
)

const readJson = (file) => JSON.parse(readFileSync(path.join(import.meta.dirname, file), 'utf8'))

const indexFile = files.find((name) => name.includes('@localSearchIndex'))
const { default: json } = await import(pathToFileURL(path.join(dist, indexFile)).href)
const index = MiniSearch.loadJSON(json, { fields: ['title', 'titles', 'text'], storeFields: ['title', 'titles'] })

/** Returns the sections that the site's search finds, best first, each as `guide/locks#reentrant-locks`. */
const search = (query) => index.search(query, searchOptions).map(({ id }) => id.slice(base.length).replace('.html', ''))
const pageOf = (section) => section?.split('#')[0]

const FIRST_RESULTS = {
  mutex: 'guide/locks',
  semaphore: 'guide/semaphores',
  'rate limit': 'guide/semaphores',
  'read-write lock': 'guide/read-write-locks',
  'leader election': 'guide/leader-election',
  cron: 'guide/scheduled-jobs',
  reentrant: 'guide/locks',
  timeout: 'guide/waiting',
  backoff: 'guide/waiting',
  fairness: 'guide/waiting',
  'fencing token': 'guide/fencing-tokens',
  'graceful shutdown': 'nestjs/shutdown',
  Sentinel: 'operations/connecting',
  Cluster: 'operations/connecting',
  ElastiCache: 'operations/managed-services',
}

test('the search finds the right page first', () => {
  const findPage = (query) => pageOf(search(query)[0])
  assert.deepEqual(
    Object.fromEntries(Object.keys(FIRST_RESULTS).map((query) => [query, findPage(query)])),
    FIRST_RESULTS,
  )
})

// questions.json lists what users ask, under the section that has the answer, or under a page if all of it is the answer.
test('the search finds the answer to each question among its first five results', () => {
  const missed = []
  for (const [home, questions] of Object.entries(readJson('questions.json'))) {
    for (const question of questions) {
      const found = search(question).slice(0, 5)
      if (!found.some((section) => section === home || pageOf(section) === home)) missed.push({ question, home, found })
    }
  }
  assert.deepEqual(missed, [])
})

// If the README loses the comments around its first sample, VitePress includes all of it without a warning.
test('the front page shows the install command and the first sample of the README, and no other code', () => {
  const blocks = [...pages.get('index.html').matchAll(/<pre .*?<\/pre>/gs)]
  const firstLines = blocks.map(([html]) => html.replaceAll(/<.*?>/g, '').split('\n')[0])
  assert.deepEqual(firstLines, ['npm install quorlock', '// src/shop.module.ts'])
})

test('the sidebar lists every page', () => {
  const listed = sidebar.flatMap(({ items }) => items.map(({ link }) => `${link.slice(1)}.html`))
  const written = [...pages.keys()].filter((name) => !/^(api\/|index\.html|404\.html)/.test(name))
  assert.deepEqual(listed.sort(), written.sort())
})

test('the sidebar of the API has one group for each entry of the package, under the name that users import', () => {
  const entries = Object.keys(readJson('../../package.json').exports).filter((entry) => !entry.endsWith('.json'))
  const groups = readJson('../api/typedoc-sidebar.json').map(({ text }) => text)
  assert.deepEqual(groups.sort(), entries.map((entry) => path.posix.join('quorlock', entry)).sort())
})

test('the table of contents for GitHub lists the same pages', () => {
  const contents = readFileSync(path.join(import.meta.dirname, '../README.md'), 'utf8')
  const listed = [...contents.matchAll(/^- \[(.+?)\]/gm)].map(([, title]) => title)
  assert.deepEqual(
    listed,
    sidebar.flatMap(({ items }) => items.map(({ text }) => text)),
  )
})

test('every link leads to a page, and to a heading that it has', () => {
  const broken = new Set()
  for (const [name, html] of pages) {
    for (const [, href] of html.matchAll(/<a [^>]*href="(?![a-z]+:)([^"]+)"/g)) {
      const { pathname, hash } = new URL(href, `http://localhost${base}${name}`)
      const target = pages.get(
        decodeURI(pathname)
          .slice(base.length)
          .replace(/(^|\/)$/, '$1index.html'),
      )
      if (!target || (hash && !target.includes(` id="${decodeURI(hash.slice(1))}"`))) broken.add(`${name}: ${href}`)
    }
  }
  assert.deepEqual([...broken], [])
})
