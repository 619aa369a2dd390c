'use strict'

// Every public method, option and decorator is used by a sample that samples.test.js runs, or that it knows another
// test to run. The TypeScript compiler resolves each name, so `ttl` of one decorator does not count for another.

const assert = require('node:assert/strict')
const fs = require('node:fs')
const path = require('node:path')
const { test } = require('node:test')
const ts = require('typescript')
const { exports: entries } = require('../../../package.json')
const { makeWorkspace, readSamples, root, saveSample } = require('./samples')

/** Types that describe objects of other libraries, or values that quorlock passes to the user. */
const FOREIGN = /^(MetricsMeter|PromClient|PromRegistry|WaitTracer|PostgresPool|FallbackCallOptions)$/

test('every public method, option and decorator is used in a sample of the documentation', async () => {
  const { folder } = await makeWorkspace()
  const samples = readSamples().map((sample) =>
    sample.directive === 'excerpt' ? saveExcerpt(folder, sample) : { file: saveSample(folder, sample) },
  )
  const declarations = Object.values(entries)
    .filter((entry) => entry.require)
    .map((entry) => path.join(folder, 'node_modules/quorlock', entry.require.types))

  const program = ts.createProgram([...declarations, ...samples.map(({ file }) => file)], {
    allowJs: true,
    experimentalDecorators: true,
    module: ts.ModuleKind.NodeNext,
    strict: true,
    target: ts.ScriptTarget.ESNext,
    types: [],
  })
  const checker = program.getTypeChecker()

  const isOurs = (node) => node.getSourceFile().fileName.includes('/node_modules/quorlock/')
  const used = new Set()
  for (const { file, code } of samples) {
    walk(program.getSourceFile(file), (node) => {
      if (!ts.isIdentifier(node) || (code && !code.includes(node.text))) return
      if (ts.isImportSpecifier(node.parent)) return
      const found = resolve(checker, node).flatMap((symbol) => symbol.declarations ?? [])
      for (const declaration of found.filter(isOurs)) used.add(nameOf(declaration))
    })
  }

  const api = new Set(declarations.flatMap((file) => listApi(program.getSourceFile(file))))
  api.delete('__esModule')
  assert.ok(api.size > 100)
  assert.deepEqual(
    [...api].filter((name) => !used.has(name)),
    [],
  )
})

test('the NestJS API page lists exactly what each NestJS entry point exports', () => {
  const page = fs.readFileSync(path.join(root, 'docs/nestjs/api.md'), 'utf8')
  for (const entry of Object.keys(entries).filter((name) => name.startsWith('./nestjs'))) {
    const section = page.split('\n## ').find((text) => text.startsWith(`\`quorlock${entry.slice(1)}\``)) ?? ''
    const listed = [...section.matchAll(/^\| \[`@?(\w+)`\]/gm)].map(([, name]) => name)
    assert.deepEqual(listed.sort(), Object.keys(require(path.join(root, entries[entry].require.default))).sort(), entry)
  }
})

/** An excerpt has no imports, so its names are resolved in a copy of the file that it quotes. */
function saveExcerpt(folder, sample) {
  const whole = fs.readFileSync(path.join(root, sample.argument), 'utf8')
  return { file: saveSample(folder, sample, whole), code: sample.code }
}

function walk(node, visit) {
  visit(node)
  node.forEachChild((child) => walk(child, visit))
}

/** The functions, the methods of classes and interfaces, and the properties of option types, named or inline. */
function listApi(source) {
  return source.statements.flatMap((statement) => {
    if (ts.isFunctionDeclaration(statement)) return [statement, ...listInlineOptions(statement)].map(nameOf)
    if (ts.isVariableStatement(statement)) return statement.declarationList.declarations.map(nameOf)
    if (!statement.members || FOREIGN.test(statement.name.text)) return []

    const isOptions = statement.name.text.endsWith('Options')
    const isMethod = (member) => ts.isMethodDeclaration(member) || ts.isMethodSignature(member)
    const members = statement.members.filter((member) => member.name && ts.isIdentifier(member.name))
    const listed = members.filter((member) => isOptions || isMethod(member))
    return [...listed, ...listed.flatMap(listInlineOptions)].map(nameOf)
  })
}

/** The properties of parameters such as `options?: { limit?: number }`. */
function listInlineOptions({ parameters = [] }) {
  return parameters.flatMap(({ type }) => (type && ts.isTypeLiteralNode(type) ? [...type.members] : []))
}

function nameOf({ name, parent }) {
  const isInlineOption = parent && ts.isTypeLiteralNode(parent) && ts.isParameter(parent.parent)
  if (isInlineOption) return `${nameOf(parent.parent.parent)}.${name?.text}`
  return parent?.name ? `${parent.name.text}.${name?.text}` : name?.text
}

/** The symbols that an identifier stands for, including the member of an interface that it sets or implements. */
function resolve(checker, node) {
  const { parent } = node
  const symbol = checker.getSymbolAtLocation(node)
  const symbols = symbol ? [symbol.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol] : []
  if (parent.name !== node) return symbols

  const types = []
  if (ts.isObjectLiteralExpression(parent.parent)) types.push(checker.getContextualType(parent.parent))
  if (ts.isClassLike(parent.parent)) {
    const bases = (parent.parent.heritageClauses ?? []).flatMap((clause) => clause.types)
    types.push(...bases.map((base) => checker.getTypeAtLocation(base)))
  }
  const alternatives = types.filter(Boolean).flatMap((type) => (type.isUnion() ? type.types : [type]))
  return [...symbols, ...alternatives.flatMap((type) => type.getProperty(node.text) ?? [])]
}
