//! Keeps `LOCK TABLE` before the snapshot of a PostgreSQL session.
//!
//! Above read committed, the first query takes the transaction's snapshot, and Handfast's `begin`
//! is a query. After a later `LOCK TABLE`, the work would not see what the lock's last holder has
//! committed. The drivers do not show their statements, so the application names the lock when it
//! joins, and the prepare refuses any other unless the snapshot is still the latest.

use crate::wire::Session;

pub(super) const CURE: &str = "give the LOCK statement to `join_with_lock`";

/// The rows of `pg_locks` that can come from this transaction's `LOCK TABLE`.
pub(crate) const IS_TABLE_LOCK: &str = "pid = pg_backend_pid() AND mode IN \
    ('ShareLock', 'ShareRowExclusiveLock', 'ExclusiveLock', 'AccessExclusiveLock')";

/// A statement that fails as a conflict if the transaction has a lock for which `is_late` holds, on
/// a table that it has not created, altered or truncated, and another has committed since the
/// snapshot. PostgreSQL does not tell which tables that one has written.
///
/// The age of a very old table wraps around. The loop ends at the first id that is not given out.
pub(crate) fn refuse_late_lock(is_late: &str, cure: &str) -> String {
    format!(
        "DO $$DECLARE locked regclass = (\
        SELECT relation FROM pg_locks JOIN pg_class ON pg_class.oid = relation \
        WHERE {IS_TABLE_LOCK} AND {is_late} AND relkind IN ('r', 'p') \
        AND age(pg_class.xmin) NOT BETWEEN -10000000 AND 0 LIMIT 1); \
        seen txid_snapshot = txid_current_snapshot(); other bigint = txid_snapshot_xmax(seen); \
        is_missed boolean; BEGIN IF locked IS NULL THEN RETURN; END IF; is_missed = EXISTS (\
        SELECT FROM txid_snapshot_xip(seen) x WHERE txid_status(x) = 'committed'); \
        BEGIN WHILE NOT is_missed LOOP is_missed = txid_status(other) = 'committed'; \
        other = other + 1; END LOOP; EXCEPTION WHEN invalid_parameter_value THEN NULL; END; \
        IF is_missed THEN RAISE serialization_failure USING MESSAGE = concat(\
        'Handfast: the table ', locked, ' was locked after the snapshot of this ', \
        current_setting('transaction_isolation'), \
        ' transaction was taken, and others have committed since; {cure}'); END IF; END$$"
    )
}

/// `ACCESS EXCLUSIVE` gives the transaction its id. If that precedes a serializable snapshot,
/// PostgreSQL never sees the prepared transaction end, and fails later ones until it restarts.
const REFUSE_EARLY_ID: &str = "DO $$BEGIN IF txid_current_if_assigned() IS NOT NULL \
    AND current_setting('transaction_isolation') = 'serializable' THEN RAISE 'Handfast: a \
    serializable session cannot begin with an ACCESS EXCLUSIVE lock; add IN EXCLUSIVE MODE'; \
    END IF; END$$";

/// The session's `begin`, after the lock. The name lets the node end a connection that waits.
pub(super) fn begin_after(lock: &str, session: &Session) -> Vec<String> {
    let name = format!("SET LOCAL application_name = '{} session'", session.id);
    // The line break ends a comment.
    let first = [name, format!("{lock}\n"), REFUSE_EARLY_ID.into()];
    first.into_iter().chain(session.begin.iter().cloned()).collect()
}

/// Whether all queries of a transaction at this level read one snapshot.
#[allow(dead_code, reason = "only the drivers for PostgreSQL use it")]
pub(crate) fn has_one_snapshot(level: &str) -> bool {
    matches!(level, "repeatable read" | "serializable")
}
