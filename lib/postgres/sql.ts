// Builds the statements of a lock's transaction (transaction.ts), and describes the rows that they return.
//
// Whatever varies is a literal in a SELECT. pg_stat_statements counts such statements as one, whereas each different
// text of a DO block or a SET would push one of the application's statements out.

/** The advisory locks that one call needs. */
export interface AdvisoryLocks {
  /** One signed 64-bit integer for each key, in decimal, in the order of locking. A call sorts them as strings. */
  readonly ids: readonly string[]
  readonly shared: boolean
}

/** How a statement waits for locks inside Postgres. */
export interface BlockingWait {
  /** In the order in which it takes them. */
  readonly ids: readonly string[]
  /** The limit for the first lock. */
  readonly firstMs: number
  /** The limit for each later one, during which it keeps those before. */
  readonly laterMs: number
  readonly totalMs: number
}

/** The last row of `buildTrySql`. */
export interface TryRow {
  /** The position of the lock that was unavailable, counting from 1. It is 0 if there was none, or {@link REPLICA}. */
  refused: number
  pid: number
}

/** The last row of `buildWaitSql`. */
export interface WaitRow {
  /** The id of the lock that was unavailable. Null if the transaction has all locks. */
  refused: string | null
}

/** What a try reports if its server is a replica. */
export const REPLICA = -1

/** How soon Postgres notices that a waiter has left. An eviction takes this long, so both are below `MAX_CLOSE_MS`. */
const CHECK_INTERVAL_MS = 20
const LOGGED_CHECK_INTERVAL_MS = 300

/** Builds the statement that makes Postgres end an idle transaction. Sending it again restarts that time. */
export function buildKeepAliveSql(idleTimeoutMs: number): string {
  return `SELECT ${setLocal('idle_in_transaction_session_timeout', idleTimeoutMs)}`
}

/**
 * Builds the statements that begin the transaction and try the locks. After a refusal, it holds none of them.
 *
 * The `transaction_timeout` of Postgres 17 and later would end the lock of a working holder, so it is switched off.
 */
export function buildTrySql(locks: AdvisoryLocks, idleTimeoutMs: number): string {
  return `BEGIN ISOLATION LEVEL READ COMMITTED;
    ${buildKeepAliveSql(idleTimeoutMs)} ||
      CASE WHEN current_setting('transaction_timeout', true) <> '0' THEN ${setLocal('transaction_timeout', 0)} END,
      CASE WHEN pg_is_in_recovery() THEN ${REPLICA} ELSE ${buildTryAllSql(locks)} END AS refused,
      pg_backend_pid() AS pid`
}

/**
 * Builds the expression that takes all locks or none, and yields the position of the first that was unavailable.
 *
 * It stops at the first refusal, and first attempts all have the same order. Otherwise, two simultaneous try-locks could
 * each get some of the locks, and both fail.
 *
 * A transaction cannot give a lock back, so a refused one would keep free keys busy for a round trip. All locks but the
 * last are therefore taken by the session first, and the transaction only takes them once it has the last. The session
 * lets go of each on the way out of the nested expression, which multiplies the result by 1.
 */
function buildTryAllSql({ ids, shared }: AdvisoryLocks): string {
  const mode = shared ? '_shared' : ''
  const takeAll = ids.toReversed().map((id) => `pg_try_advisory_xact_lock${mode}(${id})`)
  const wrap = (inner: string, id: string, index: number) =>
    `CASE WHEN pg_try_advisory_lock${mode}(${id}) THEN ${inner} * pg_advisory_unlock${mode}(${id})::int ELSE ${index + 1} END`

  return ids.slice(0, -1).reduceRight(wrap, `CASE WHEN ${takeAll.join(' AND ')} THEN 0 ELSE ${ids.length} END`)
}

/**
 * Builds the statements that free the session's locks after a statement has failed halfway. Behind a pooler, we only
 * keep the session while a transaction is open, so the failed one is followed by another.
 */
export function buildUnlockSql({ ids, shared }: AdvisoryLocks): string {
  return `ROLLBACK AND CHAIN;
    SELECT pg_advisory_unlock${shared ? '_shared' : ''}(id) FROM unnest('{${ids}}'::bigint[]) AS id`
}

/** Builds the statement that finds out whether a lock is free or has only readers. It keeps nothing. */
export function buildAdmitsReadersSql(id: string): string {
  return `SELECT CASE WHEN pg_try_advisory_lock_shared(${id}) THEN pg_advisory_unlock_shared(${id}) END AS admits`
}

/**
 * Builds the statements that wait for locks, in a transaction that has been refused.
 *
 * Both timeouts replace those of the pool or the role. The error of `lock_timeout` is caught, which frees the locks taken
 * so far, and keeps it out of the server's log.
 *
 * `client_connection_check_interval` lets Postgres notice that a waiting client has gone, so that it holds up
 * nobody. With `log_lock_waits`, Postgres writes an entry for each such check, so it then checks less often. The setting
 * is not available on Windows, so its errors are ignored.
 */
export function buildWaitSql({ ids, firstMs, laterMs, totalMs }: BlockingWait, shared: boolean): string {
  const settings = [
    setLocal('statement_timeout', 0),
    setLocal('quorlock.ids', `{${ids}}`),
    setLocal('quorlock.limits_ms', `{${[firstMs, laterMs, totalMs]}}`),
    setLocal('quorlock.refused', ''),
  ]

  return `SELECT ${settings.join(', ')};
    DO $$ BEGIN
      PERFORM CASE WHEN current_setting('log_lock_waits')::boolean
        THEN ${setLocal('client_connection_check_interval', LOGGED_CHECK_INTERVAL_MS)}
        ELSE ${setLocal('client_connection_check_interval', CHECK_INTERVAL_MS)} END;
    EXCEPTION WHEN OTHERS THEN
    END $$;
    DO $$ DECLARE
      id bigint;
      limits_ms int[] := current_setting('quorlock.limits_ms');
      limit_ms int := limits_ms[1];
    BEGIN
      FOREACH id IN ARRAY current_setting('quorlock.ids')::bigint[] LOOP
        limit_ms := least(limit_ms, limits_ms[3] - floor(1000 * extract(epoch FROM clock_timestamp() - statement_timestamp())));
        PERFORM set_config('lock_timeout', greatest(1, limit_ms)::text, true), pg_advisory_xact_lock${shared ? '_shared' : ''}(id);
        limit_ms := limits_ms[2];
      END LOOP;
    EXCEPTION WHEN lock_not_available OR deadlock_detected THEN
      PERFORM set_config('quorlock.refused', id::text, true);
    END $$;
    SELECT nullif(current_setting('quorlock.refused'), '') AS refused`
}

/**
 * Finds out how many milliseconds ago an index build, or a like step, has last begun to wait for other transactions of this
 * database to end. The result is null if none is waiting.
 */
export const BUILD_WAIT_SQL = `SELECT 1000 * extract(epoch FROM clock_timestamp() - max(waitstart)) AS ms
  FROM pg_locks JOIN pg_stat_activity USING (pid)
  WHERE locktype = 'virtualxid' AND NOT granted AND datname = current_database()`

/** Builds the expression that changes a setting until the end of the transaction. */
function setLocal(name: string, value: string | number): string {
  return `set_config('${name}', '${value}', true)`
}
