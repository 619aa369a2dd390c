'use strict'

// What the package gains from being compiled from TypeScript: stack traces that lead to the sources, and generated declarations
// that document the whole API.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { before, describe, test } = require('node:test')
const ts = require('typescript')
const { installed, node } = require('./packed')

const { exports: entries } = require('../../../package.json')

let project

before(() => {
  project = installed()
})

test('with --enable-source-maps, a stack trace names lines of the TypeScript sources in the package', () => {
  const program =
    "try { new (require('quorlock').Redlock)({ nodes: 'memory', maxTtl: 1 }) } catch (error) { console.log(error.stack) }"
  const stack = node(project, '--enable-source-maps', '-e', program)
  assert.doesNotMatch(stack, /quorlock[\\/]dist/)

  const [, file, line] = stack.match(/\((.+quorlock[\\/]lib[\\/]redlock\.ts):(\d+):\d+\)/)
  assert.match(fs.readFileSync(file, 'utf8').split('\n')[line - 1], /parseOptions\(/)
})

for (const [entry, { require: files }] of Object.entries(entries).filter(([name]) => name !== './package.json')) {
  describe(`the declarations of ${path.posix.join('quorlock', entry)}`, () => {
    const read = () => fs.readFileSync(path.join(project, 'node_modules', 'quorlock', files.types), 'utf8')

    test(`the typings of ${path.posix.join('quorlock', entry)} document every export and each of its members`, () => {
      const undocumented = [...collectDocs(read())].filter(([, text]) => text === '')
      assert.deepEqual(
        undocumented.map(([name]) => name),
        [],
      )
    })

    // TypeScript takes a decorator for the next tag, even within a code fence, unless it follows a backtick or bracket.
    test(`an editor shows every example in the typings of ${path.posix.join('quorlock', entry)} to its end`, () => {
      const examples = listExamples(ts.createSourceFile('index.d.ts', read(), ts.ScriptTarget.Latest, true))
      assert.deepEqual(
        examples.filter((text) => !/^```ts\n.+\n```$/ms.test(text)),
        [],
      )
    })

    test(`the typings of ${path.posix.join('quorlock', entry)} import no optional package that the entry point does not need`, () => {
      const imported = ts.preProcessFile(read()).importedFiles.map(({ fileName }) => fileName)
      const isNeeded = (name) =>
        name.startsWith('node:') ||
        name.endsWith('../index.js') ||
        (entry.startsWith('./nestjs') && name.startsWith('@nestjs/'))
      assert.deepEqual(
        imported.filter((name) => !isNeeded(name)),
        [],
      )
    })
  })
}

/** The texts of the tags `@example` in a node and its descendants, as an editor gets them. */
function listExamples(node) {
  const tags = (node.jsDoc ?? []).flatMap((comment) => comment.tags ?? [])
  const examples = tags
    .filter(({ tagName }) => tagName.text === 'example')
    .map(({ comment }) => ts.getTextOfJSDocComment(comment) ?? '')
  node.forEachChild((child) => void examples.push(...listExamples(child)))
  return examples
}

/** The doc comments of all exports and their members, by name. Overloads share their comments. */
function collectDocs(source) {
  const docs = new Map()
  const add = (name, declaration) => {
    const text = (declaration.jsDoc ?? []).map((comment) => comment.getText()).join('')
    docs.set(name, (docs.get(name) ?? '') + text)
  }

  const { statements } = ts.createSourceFile('index.d.ts', source, ts.ScriptTarget.Latest, true)
  for (const statement of statements.filter(({ modifiers }) => modifiers?.[0].kind === ts.SyntaxKind.ExportKeyword)) {
    const name = (statement.declarationList?.declarations[0] ?? statement).name.text
    add(name, statement)

    for (const member of (statement.members ?? []).filter((one) => one.name !== undefined)) {
      add(`${name}.${member.name.getText()}`, member)
    }
  }
  return docs
}
