// All entries of the package, for browsers. Development servers prepare each package that they find for the browser, even if only
// server code imports it. So this file can be imported, and what it exports throws when it is used. `require` never gives it, since
// tests with jsdom need the real package.

function absent(name) {
  const fail = () => {
    throw new Error(`${name} of quorlock works on servers only, and this is code for a browser`)
  }
  // Tools look at symbols, names and prototypes.
  const get = (target, property) => (typeof property === 'symbol' || property in target ? target[property] : fail())
  return new Proxy(class {}, { apply: fail, construct: fail, get })
}

export const {
  Redlock,
  FallbackLock,
  currentLock,
  LockError,
  LockContendedError,
  QuorumUnavailableError,
  LockLostError,
  RedlockClosedError,
  isLockError,
  observeWithProm,
  observeWithOpenTelemetry,
  RedlockModule,
  RedlockService,
  InjectRedlock,
  getRedlockToken,
  WithLock,
  TryWithLock,
  OncePerTick,
  LeaderElection,
  RequestSignal,
  RedlockExceptionFilter,
  RedlockMetricsModule,
  RedlockHealthIndicator,
  PostgresLockProvider,
  TestRedlock,
} = new Proxy({}, { get: (_, name) => absent(name) })
