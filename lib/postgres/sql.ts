// Builds the statements of a lock's transaction (transaction.ts), and describes the rows that they return.

/** The advisory locks that one call needs. */
export interface AdvisoryLocks {
  /** One signed 64-bit integer for each key, in decimal. */
  readonly ids: readonly string[]
  readonly shared: boolean
  /** For how long the holder may rely on them after each sign of life. */
  readonly ttl: number
}

/** Makes an attempt wait inside Postgres for some of its locks. */
export interface BlockingWait {
  readonly ids: readonly string[]
  readonly timeoutMs: number
  /** A writer that polled for readers might starve, so its wait does not depend on a spare connection. */
  readonly isForReaders: boolean
}

/** The one row that `buildAttemptSql` returns. */
export interface AttemptRow {
  /** The id of the first lock that was unavailable, followed by " shared" if readers have it. Or {@link REPLICA}. */
  refused: string | null
}

/** The one row that `buildRefusalSql` returns. */
export interface RefusalRow {
  /** The ids of the locks that have shared holders, if the refused lock was one of them. */
  sharers: string[] | null
  pid: number
}

/** What an attempt reports in place of an id if its server is a replica. */
export const REPLICA = 'replica'

/** Builds the statement that makes Postgres end an idle transaction. Sending it again restarts that time. */
export function buildKeepAliveSql(idleTimeoutMs: number): string {
  return `SET LOCAL idle_in_transaction_session_timeout = ${idleTimeoutMs}`
}

/**
 * Builds the statements that begin the transaction and try the locks.
 *
 * Every process tries the locks in the same order, and stops at the first refusal. Otherwise, two simultaneous attempts
 * could each get some of them, and both fail.
 *
 * A writer that can wait learns in the same statement whether readers have refused it. One round trip later they may be
 * gone, and the call could no longer tell that it is entitled to wait for them.
 */
export function buildAttemptSql(
  { ids, shared }: AdvisoryLocks,
  idleTimeoutMs: number,
  wait: BlockingWait | null,
  canWait: boolean,
): string {
  const tryLock = shared ? 'pg_try_advisory_xact_lock_shared' : 'pg_try_advisory_xact_lock'
  const describeRefusal = (id: string) =>
    canWait && !shared
      ? `CASE WHEN pg_try_advisory_xact_lock_shared('${id}'::bigint) THEN '${id} shared' ELSE '${id}' END`
      : `'${id}'`
  const tries = ids.toSorted().map((id) => `WHEN NOT ${tryLock}('${id}'::bigint) THEN ${describeRefusal(id)}`)

  return `
      BEGIN ISOLATION LEVEL READ COMMITTED;
      ${buildKeepAliveSql(idleTimeoutMs)};
      ${wait === null ? '' : buildWaitSql(wait, shared)}
      SELECT CASE WHEN pg_is_in_recovery() THEN '${REPLICA}' ${tries.join(' ')} END AS refused`
}

/** Builds the statements that follow a refusal: they find out how the call should wait, and end the transaction. */
export function buildRefusalSql(idsToExamine: readonly string[] | null): string {
  const sharers = idsToExamine === null ? 'NULL' : buildSharersSql(idsToExamine)
  return `SELECT ${sharers} AS sharers, pg_backend_pid() AS pid; COMMIT`
}

/**
 * Builds the expression that lists the locks with shared holders. A lock has such holders if it is only available in
 * shared mode.
 */
function buildSharersSql(ids: readonly string[]): string {
  return `
        ARRAY(
          SELECT k::text FROM unnest('{${ids}}'::bigint[]) AS k
          WHERE CASE WHEN pg_try_advisory_xact_lock(k) THEN false ELSE pg_try_advisory_xact_lock_shared(k) END
        )`
}

/**
 * Builds the statements that wait for locks. Every process takes them in the same order, to avoid deadlocks.
 *
 * Both timeouts replace those of the pool or the role. `lock_timeout` starts anew for each lock, so it is set to the
 * time that is left. Its error is caught, which frees the locks taken so far, and keeps it out of the server's log.
 *
 * `client_connection_check_interval` lets Postgres notice that a waiting client has gone, so that it holds up
 * nobody. The setting is not available before version 14 or on Windows, so its errors are ignored.
 */
function buildWaitSql({ ids, timeoutMs }: BlockingWait, shared: boolean): string {
  const elapsedMs = '(1000 * extract(epoch FROM clock_timestamp() - statement_timestamp()))::int'

  return `
  DO $$ BEGIN
    PERFORM set_config('client_connection_check_interval', '200', true);
  EXCEPTION WHEN OTHERS THEN
  END $$;
  SET LOCAL statement_timeout = 0;
  DO $$ DECLARE k bigint; BEGIN
    FOREACH k IN ARRAY '{${ids.toSorted(compareIds)}}'::bigint[] LOOP
      PERFORM set_config('lock_timeout', greatest(1, ${timeoutMs} - greatest(0, ${elapsedMs}))::text, true);
      PERFORM ${shared ? 'pg_advisory_xact_lock_shared' : 'pg_advisory_xact_lock'}(k);
    END LOOP;
  EXCEPTION WHEN lock_not_available THEN
  END $$;
  SET LOCAL statement_timeout TO DEFAULT;`
}

function compareIds(one: string, other: string): number {
  return Number(BigInt(one) - BigInt(other))
}
