// The documentation site. Its pages are plain Markdown that must also read well on GitHub, so everything that is
// specific to the site happens here: the navigation, the search, the diagrams and the links that leave docs/.

import { existsSync, readFileSync } from 'node:fs'
import path from 'node:path'
import { slug } from 'github-slugger'
import { defineConfig, type MarkdownRenderer } from 'vitepress'
import { searchOptions } from './search.mjs'
import { sidebar } from './sidebar.mjs'

const root = path.resolve(import.meta.dirname, '../..')
const apiSidebar = JSON.parse(readFileSync(path.join(root, 'docs/api/typedoc-sidebar.json'), 'utf8'))

/** GitHub Actions sets this variable. A local build has no repository to link to, and shows such links as text. */
const repository = process.env.GITHUB_REPOSITORY && `https://github.com/${process.env.GITHUB_REPOSITORY}`

/** Files outside docs/ that have a page on the site. */
const PAGES_OF_FILES: Record<string, string> = {
  'README.md': '/',
  'index.d.ts': '/api/',
  'lib/nestjs/index.ts': '/api/quorlock/nestjs/',
  'CHANGELOG.md': '/project/changelog.md',
  'CONTRIBUTING.md': '/project/contributing.md',
  'SECURITY.md': '/project/security.md',
  'benchmarks/RESULTS.md': '/project/benchmarks.md',
}

/** Files in docs/ that have no page on the site: the table of contents for GitHub, and those for contributors. */
const GITHUB_ONLY = ['README.md', 'ARCHITECTURE.md', 'DESIGN.md']

/** Translates a link that works on GitHub into one that works on the site. */
function translateLink(href: string, page: string): string | undefined {
  if (/^([a-z]+:|#|\/)/.test(href) || page.startsWith('api/')) return href

  // The pages in project/ only include a file from outside docs/, so their links are relative to that file.
  const source = Object.keys(PAGES_OF_FILES).find((file) => PAGES_OF_FILES[file] === `/${page}`) ?? `docs/${page}`
  const [file, anchor] = href.split('#')
  const target = path.posix.join(path.posix.dirname(source), file)
  const hash = anchor ? `#${anchor}` : ''

  if (!existsSync(path.join(root, target))) throw new Error(`${source} has a broken link: ${href}`)
  if (target in PAGES_OF_FILES) return PAGES_OF_FILES[target] + hash

  const inDocs = target.match(/^docs\/(.*\.md)$/)?.[1]
  if (inDocs && !GITHUB_ONLY.includes(inDocs)) return `/${inDocs}${hash}`
  return repository && `${repository}/blob/main/${target}${hash}`
}

function translateLinks(md: MarkdownRenderer) {
  md.core.ruler.push('repository-links', ({ tokens, env }) => {
    const inline = tokens.flatMap((block) => block.children ?? [])
    for (const [index, token] of inline.entries()) {
      if (token.type !== 'link_open') continue

      const href = token.attrGet('href') ?? ''
      const link = translateLink(href, env.relativePath ?? '')
      if (link) {
        token.attrSet('href', link)
        continue
      }

      const close = inline.find(({ type }, at) => at > index && type === 'link_close')
      Object.assign(token, { type: 'span_open', tag: 'span', attrs: [['title', href]] })
      Object.assign(close ?? {}, { type: 'span_close', tag: 'span' })
    }
  })
}

function renderDiagrams(md: MarkdownRenderer) {
  const renderFence = md.renderer.rules.fence
  md.renderer.rules.fence = (tokens, index, ...rest) => {
    const { info, content } = tokens[index]
    if (info.trim() === 'mermaid') return `<MermaidDiagram source="${encodeURIComponent(content)}" />`
    return renderFence?.(tokens, index, ...rest) ?? ''
  }
}

export default defineConfig({
  title: 'quorlock',
  description: 'Distributed locks for Node.js and NestJS: Redlock with a Rust core',
  base: process.env.QUORLOCK_DOCS_BASE ?? '/',
  srcExclude: GITHUB_ONLY,
  ignoreDeadLinks: 'localhostLinks',
  markdown: {
    anchor: { slugify: (text) => slug(text) }, // the same anchors as on GitHub
    config: (md) => md.use(translateLinks).use(renderDiagrams),
  },
  vite: { build: { chunkSizeWarningLimit: 2000 } }, // Mermaid and the search index are large, but load on demand
  themeConfig: {
    outline: [2, 3],
    search: { provider: 'local', options: { detailedView: true, miniSearch: { searchOptions } } },
    nav: [
      { text: 'Tutorial', link: '/start/tutorial' },
      { text: 'Guides', link: '/guide/locks' },
      { text: 'API', link: '/api/' },
      { text: 'NestJS API', link: '/nestjs/api' },
    ],
    sidebar: { '/api/': apiSidebar, '/': sidebar },
    socialLinks: repository ? [{ icon: 'github', link: repository }] : [],
  },
})
