// The entry for CommonJS applications.

export { RedlockHealthIndicator } from './redlock.health'
