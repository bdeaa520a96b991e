//! Keeps a connection to PostgreSQL from writing after its branch has ended.
//!
//! After a `ROLLBACK` or a failed `COMMIT`, each further statement would commit by itself. sqlx
//! also sends that `ROLLBACK` unasked, when a savepoint fails to begin. The drivers cannot be made
//! to refuse statements, so the server does: while the connection is joined, its transactions are
//! read-only by default, and only the branch's own is not.

/// Takes the guard back. It leaves an empty transaction for the driver to roll back, because the
/// server logs a warning if there is none. It says `END`, so that a `COMMIT` at the end of a
/// session is always the branch's.
const UNGUARD: &str = "BEGIN; \
    SELECT set_config('default_transaction_read_only', 'off', false), \
    set_config('handfast.guard', 'off', false) \
    WHERE current_setting('handfast.guard', true) = 'on'; END AND CHAIN";

/// One query with the guard and a session's `begin`. The driver has sent its own `BEGIN`.
/// Its last row has the isolation level.
pub(super) fn begin(is_direct: &str, statements: &[String]) -> String {
    let statements = statements.iter().filter(|statement| *statement != "BEGIN");
    statements.fold(guard(is_direct), |query, statement| query + "; " + statement)
        + "; SHOW transaction_isolation"
}

/// One query with a session's `prepare` and the end of the guard.
pub(super) fn prepare(statements: &[String]) -> String {
    format!("{}; {UNGUARD}", statements.join("; "))
}

/// Rolls back what is open, and ends the guard.
pub(super) fn release() -> String {
    format!("ROLLBACK; {UNGUARD}")
}

/// Makes later transactions read-only. It is sent in an empty transaction, and leaves a new one
/// with the same modes.
///
/// A pooler could hand the setting to another client, so this is done only if `is_direct` holds.
/// That is a condition on `startup`, the names of the settings in the server's startup message,
/// which a pooler does not pass on. The result is kept in `handfast.guard`, since it takes a
/// millisecond to read.
fn guard(is_direct: &str) -> String {
    format!(
        "DO $$DECLARE startup text[]; BEGIN \
         IF current_setting('default_transaction_read_only') = 'on' THEN RETURN; END IF; \
         IF current_setting('handfast.guard', true) IS DISTINCT FROM 'off' THEN \
         startup = ARRAY(SELECT name FROM pg_catalog.pg_settings WHERE source = 'client'); \
         IF NOT ({is_direct}) THEN RETURN; END IF; END IF; \
         SET default_transaction_read_only = on; SET handfast.guard = 'on'; \
         EXCEPTION WHEN insufficient_privilege THEN NULL; END$$; COMMIT AND CHAIN"
    )
}
