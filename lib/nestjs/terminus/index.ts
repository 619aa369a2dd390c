// The entry point `quorlock/nestjs/terminus`: a health indicator for @nestjs/terminus 11 and 12.

export { RedlockHealthIndicator, type RedlockHealthOptions } from './redlock.health'
