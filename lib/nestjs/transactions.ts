// Detects the database transaction around the running code, in order to warn of a lock that ends before the commit.
//
// Two popular libraries keep their transaction in the async context, and have public functions that return it. This
// file loads neither of them: it only uses those that the application has already loaded.

import path from 'node:path'
import { now } from '../runtime/clock'
import { getErrorMessage, isFirstWarning, warn } from '../runtime/warnings'
import type { LockKey } from '../types'

interface TransactionLibrary {
  name: string
  /**
   * Returns the current transaction, or undefined. It throws if the library is not set up, or has other exports than
   * expected.
   */
  getTransaction(exports: unknown): unknown
  /** The advice in the warning. */
  hint: string
}

interface TypeormTransactional {
  getDataSourceByName(name: string): { manager: { queryRunner?: object } } | undefined
}

interface ClsTransactional {
  TransactionHost: { getInstance(): { isTransactionActive(): boolean; tx: unknown } }
}

const LIBRARIES: TransactionLibrary[] = [
  {
    name: 'typeorm-transactional',
    getTransaction({ getDataSourceByName }: TypeormTransactional) {
      return getDataSourceByName('default')?.manager.queryRunner
    },
    hint: 'Add the option deferRelease: (release) => runOnTransactionComplete(release)',
  },
  {
    name: '@nestjs-cls/transactional',
    getTransaction({ TransactionHost }: ClsTransactional) {
      const host = TransactionHost.getInstance()
      return host.isTransactionActive() ? host.tx : undefined
    },
    hint: 'Put @WithLock() above the outermost @Transactional(), or add the option deferRelease',
  },
]

interface LoadedLibrary extends TransactionLibrary {
  exports: unknown
  /** When `getTransaction` last threw. */
  failedAt: number
}

/** Creating errors is slow, so a library that has thrown one is left alone for this long. */
const FAILURE_BACKOFF_MS = 10

/** The libraries that the application had loaded at the first call, or null before that call. */
let loadedLibraries: LoadedLibrary[] | null = null

/** Returns an object that identifies the transaction around the running code, if there is one. */
export function getCurrentTransaction(): object | undefined {
  return getLoadedLibraries().map(tryGetTransaction).find(isObject)
}

/**
 * Warns, once for each library, if it has a transaction around the running code. Call it for locks that end with their
 * callback.
 */
export function warnInTransaction(key: LockKey): void {
  for (const library of getLoadedLibraries()) {
    if (tryGetTransaction(library) === undefined || !isFirstWarning(`TRANSACTION ${library.name}`)) continue

    // The key has not been validated yet, and getErrorMessage() can turn any value into a string.
    const problem = `withLock(${getErrorMessage(key)}) was called within a transaction of ${library.name}, so the lock ends before the commit`
    warn('TRANSACTION', `${problem}. ${library.hint}. See quorlock/docs/guide/transactions.md. This is shown once`)
  }
}

const isObject = (value: unknown): value is object => Object(value) === value

function tryGetTransaction(library: LoadedLibrary): unknown {
  if (library.failedAt + FAILURE_BACKOFF_MS > now()) return undefined

  try {
    return library.getTransaction(library.exports)
  } catch {
    // The application has not set the library up, or has a version with another API.
    library.failedAt = now()
    return undefined
  }
}

function getLoadedLibraries(): LoadedLibrary[] {
  loadedLibraries ??= LIBRARIES.flatMap((library) => findInRequireCache(library) ?? [])
  return loadedLibraries
}

function findInRequireCache(library: TransactionLibrary): LoadedLibrary | undefined {
  const paths = [path.dirname(process.argv[1] ?? ''), process.cwd(), __dirname]

  try {
    const cached = require.cache[require.resolve(library.name, { paths })]
    return cached && { ...library, exports: cached.exports, failedAt: -FAILURE_BACKOFF_MS }
  } catch {
    return undefined // it is not installed
  }
}
