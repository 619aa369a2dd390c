// Turns the compiler's declaration files, one for each source file, into one file for each entry of the package. Rollup collects
// what the entry's exports refer to, so that nothing internal is shipped, and this module arranges the result for human readers.

import { readFileSync } from 'node:fs'
import { dirname, join, posix, resolve, sep } from 'node:path'
import { rollup } from 'rollup'
import { dts } from 'rollup-plugin-dts'
import ts from 'typescript'

/** Stands for the main entry in the imports of a secondary one. */
const MAIN_ENTRY = 'quorlock'

/** Without this, TypeScript takes a default import for the whole module, and complains only where it is used. */
const ES_MODULE_MARKER = `/**
 * Tells TypeScript that this entry has no default export. Import what you need by name.
 *
 * @hidden
 */
export const __esModule: true`

/**
 * @param {string} declarationDir the compiler's output
 * @param {string} folder the entry's folder in lib/, or `.` for the main entry
 * @returns {Promise<string>} the source of a declaration file, not yet formatted
 */
export async function bundleDeclarations(declarationDir, folder) {
  const input = join(declarationDir, folder, 'index.d.ts')
  const bundle = await rollup({
    input,
    plugins: [importFromOtherEntries(declarationDir, folder), dts()],
    // Rollup warns of circular imports, which are normal among types.
    onwarn: (warning) => {
      if (warning.code !== 'CIRCULAR_DEPENDENCY') throw new Error(warning.message)
    },
  })
  const { output } = await bundle.generate({
    paths: { [MAIN_ENTRY]: `${posix.relative(`dist/${folder}`, '.')}/index.js` },
  })

  const header = `/// <reference types="node" />

// Generated from ${posix.join('lib', folder, 'index.ts')} by \`npm run compile\`. To change this file, edit the sources.`
  return [header, ...arrange(output[0].code, readFileSync(input, 'utf8')), ES_MODULE_MARKER].join('\n\n')
}

/** A Rollup plugin that keeps other packages, and for a secondary entry the main entry's types, out of the bundle. */
function importFromOtherEntries(declarationDir, folder) {
  const ownFolders = folder === '.' ? ['.'] : [folder.split('/')[0], folder.split('/').at(-1)]
  const isOwn = (file) => ownFolders.some((name) => file.startsWith(join(declarationDir, name) + sep))

  return {
    name: 'import-from-other-entries',
    resolveId(specifier, importer) {
      if (importer === undefined) return null
      if (!specifier.startsWith('.')) return { id: specifier, external: true, moduleSideEffects: false }

      const file = resolve(dirname(importer), specifier) + sep
      return isOwn(file) ? null : { id: MAIN_ENTRY, external: true, moduleSideEffects: false }
    },
  }
}

/**
 * Rollup puts each declaration before its first use and ends with a list of exports. A reader wants them in the order of the
 * entry's source, each marked with `export`.
 *
 * @returns {string[]} the imports, followed by the declarations
 */
function arrange(bundled, entrySource) {
  const { statements } = parse(bundled)
  const entryStatements = parse(entrySource).statements
  const exportOrder = listExports(entryStatements)
  const rank = (statement) => exportOrder.indexOf(getName(statement))

  const renamed = statements.map(getName).find((name) => name?.includes('$'))
  if (renamed !== undefined) throw new Error(`Two public declarations have the name ${renamed.split('$')[0]}.`)

  const imports = statements.filter((statement) => ts.isImportDeclaration(statement) && statement.importClause)
  const declarations = statements.filter((statement) => getName(statement) !== undefined)

  // A class that the entry exports only as a type does not exist at run time, so it goes into the closing list of types.
  const types = listExports(entryStatements.filter(({ isTypeOnly }) => isTypeOnly))
  const marked = declarations.filter((node) => !(ts.isClassDeclaration(node) && types.includes(getName(node))))
  const reexports = exportOrder.filter((name) => !marked.some((statement) => getName(statement) === name))

  // Users must be able to name every type that a public signature mentions.
  const unexported = declarations.map(getName).filter((name) => !exportOrder.includes(name))
  if (unexported.length > 0)
    throw new Error(`Public signatures use ${unexported.join(', ')}, which the entry must export.`)

  declarations.sort((a, b) => rank(a) - rank(b))

  return [
    imports.map(printImport).join('\n'),
    ...declarations.map((statement) => printDeclaration(statement, marked.includes(statement))),
    ...(reexports.length > 0 ? [`export type { ${reexports.join(', ')} }`] : []),
  ]
}

const parse = (source) => ts.createSourceFile('index.d.ts', source, ts.ScriptTarget.Latest, true)

const getName = (statement) => (statement.declarationList?.declarations[0] ?? statement).name?.text

function listExports(statements) {
  const specifiers = statements.filter(ts.isExportDeclaration).flatMap(({ exportClause }) => exportClause.elements)
  return specifiers.map(({ name }) => name.text)
}

/** NestJS 12 consists of ES modules, whose types a CommonJS declaration file can only import with this attribute. */
function printImport({ importClause, moduleSpecifier }) {
  const attributes = moduleSpecifier.text.startsWith('@nestjs/') ? " with { 'resolution-mode': 'import' }" : ''
  return `import type ${importClause.namedBindings.getText()} from ${moduleSpecifier.getText()}${attributes}`
}

/** With this marker, a class would accept only its own instances: no mock, and none from another copy of the package. */
export function removePrivateMarker(declarations) {
  return declarations.replaceAll(/^ *#private;\r?\n/gm, '')
}

function printDeclaration(statement, isMarked) {
  const docComment = statement.jsDoc === undefined ? '' : `${statement.jsDoc.at(-1).getText()}\n`
  const declaration = removePrivateMarker(statement.getText())
    // The compiler drops the blank lines between members.
    .replaceAll(/;\n(?= *\/\*\*)/g, ';\n\n')

  return docComment + (isMarked ? `export ${declaration.replace(/^declare /, '')}` : declaration)
}
