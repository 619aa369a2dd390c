// Warns once if a lock ends before the transaction around it. Two libraries keep their transaction in the async context, and their
// public functions tell whether there is one. This file loads neither of them.

import path from 'node:path'
import { now } from '../clock'
import { getErrorMessage, isFirstWarning, warn } from '../warnings'

const LIBRARIES = [
  {
    name: 'typeorm-transactional',
    transactionOf: ({ getDataSourceByName }) => getDataSourceByName('default')?.manager.queryRunner,
    cure: 'Add the option deferRelease: (release) => runOnTransactionComplete(release)',
  },
  {
    name: '@nestjs-cls/transactional',
    transactionOf({ TransactionHost }) {
      const host = TransactionHost.getInstance()
      return host.isTransactionActive() ? host.tx : undefined
    },
    cure: 'Put @WithLock() above @Transactional(), or add the option deferRelease',
  },
]

/** Errors are slow, so a library that fails is not asked again for this time. */
const PAUSE_MS = 10

/** The libraries that the application has loaded. Null before the first call. */
let watched = null

/** An object that stands for the transaction around the running code, if there is one. */
export function currentTransaction() {
  watched ??= LIBRARIES.flatMap(ifLoaded)
  return watched.map(transactionOf).find((transaction) => Object(transaction) === transaction)
}

export function warnInTransaction(key) {
  watched ??= LIBRARIES.flatMap(ifLoaded)
  for (const library of watched) {
    if (transactionOf(library) === undefined || !isFirstWarning(`TRANSACTION ${library.name}`)) continue
    const text = `withLock(${getErrorMessage(key)}) was called within a transaction of ${library.name}, so the lock ends before the commit`
    warn('TRANSACTION', `${text}. ${library.cure}. See quorlock/docs/nestjs.md#transactions. This is shown once`)
  }
}

function transactionOf(library) {
  if (library.failed + PAUSE_MS > now()) return undefined
  try {
    return library.transactionOf(library.loaded)
  } catch {
    library.failed = now() // the application has not set it up, or has another version
    return undefined
  }
}

function ifLoaded(library) {
  const paths = [path.dirname(process.argv[1] ?? ''), process.cwd(), __dirname]
  try {
    const { exports: loaded } = require.cache[require.resolve(library.name, { paths })]
    return [{ ...library, loaded, failed: -PAUSE_MS }]
  } catch {
    return []
  }
}
