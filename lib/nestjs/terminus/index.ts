// The entry point `quorlock/nestjs/terminus`: a health indicator for @nestjs/terminus 11 and 12, which is a peer
// dependency.

export { RedlockHealthIndicator, type RedlockHealthOptions } from './redlock.health'
