// Stands in for every entry of the package in browsers. Development servers prepare each package that they find for the
// browser, even if only server code imports it. So this module can be imported, and its exports throw when they are
// used. `require` never resolves to it, because tests that run in jsdom need the real package.

function createThrowingStub(name: string): object {
  const fail = (): never => {
    throw new Error(`${name} of quorlock works on servers only, and this is code for a browser`)
  }

  // Tools inspect the symbols, names and prototypes of exports, which must not throw.
  const get = (target: object, property: string | symbol): unknown =>
    typeof property === 'symbol' || property in target ? Reflect.get(target, property) : fail()

  return new Proxy(class {}, { apply: fail, construct: fail, get })
}

export const {
  Redlock,
  FallbackLock,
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
  currentLock,
  DistributedCron,
  LeaderElection,
  RequestSignal,
  RedlockExceptionFilter,
  RedlockMetricsModule,
  RedlockHealthIndicator,
  PostgresLockProvider,
  TestRedlock,
} = new Proxy<Record<string, object>>({}, { get: (_, name) => createThrowingStub(String(name)) })
