// The entry for ES modules, which exports the same objects as `require('quorlock/postgres')`.

export { PostgresLockProvider } from './index.js'
