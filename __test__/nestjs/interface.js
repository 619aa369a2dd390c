'use strict'

// Prints the types by which copies of the package talk to each other, with every type of ours that they refer to.
// After a release, a change to them needs a new INTERFACE_VERSION. To record one:
//   node __test__/nestjs/interface.js > __test__/nestjs/interface-1.txt

const path = require('node:path')
const ts = require('typescript')

const LIB = path.join(__dirname, '..', '..', 'lib')
const ROOTS = { 'runtime/control.ts': ['Control'], 'nestjs/shared-state.ts': ['Registry', 'SharedState'] }

const isTypeDeclaration = (node) => ts.isInterfaceDeclaration(node) || ts.isTypeAliasDeclaration(node)
const isOurs = (node) => path.resolve(node.getSourceFile().fileName).startsWith(LIB)

function describeInterface() {
  const files = Object.keys(ROOTS).map((file) => path.join(LIB, file))
  const program = ts.createProgram(files, { noLib: true, types: [] })
  const checker = program.getTypeChecker()
  const found = new Set()

  function collect(node) {
    if (isTypeDeclaration(node)) found.add(node)
    ts.forEachChild(node, collect)
    if (!ts.isIdentifier(node)) return

    const symbol = checker.getSymbolAtLocation(node)
    const target = symbol?.flags & ts.SymbolFlags.Alias ? checker.getAliasedSymbol(symbol) : symbol
    for (const declaration of target?.declarations ?? []) {
      if (isTypeDeclaration(declaration) && isOurs(declaration) && !found.has(declaration)) collect(declaration)
    }
  }

  for (const [file, names] of Object.entries(ROOTS)) {
    const { statements } = program.getSourceFile(path.join(LIB, file))
    for (const name of names) collect(statements.find((node) => node.name?.text === name))
  }

  const printer = ts.createPrinter({ removeComments: true, newLine: ts.NewLineKind.LineFeed })
  const print = (node) => printer.printNode(ts.EmitHint.Unspecified, node, node.getSourceFile()).replace(/^export /, '')
  return `${[...found].map(print).sort().join('\n')}\n`
}

if (require.main === module) process.stdout.write(describeInterface())

module.exports = { describeInterface }
