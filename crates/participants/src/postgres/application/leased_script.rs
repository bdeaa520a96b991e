//! The statements of the sessions of a lease, and their two procedures.
//!
//! They do what [the others](super::script) do, with less work for the server. They take no locks
//! for a vote, because the application sees for itself that it has prepared.

use super::{
    MAY_SET, NAME_END,
    checks::{INSTANCE, NO_COMMIT, TIMEOUTS, quoted, timeouts},
    procedures::Procedures,
    script::{ServerFacts, gid_expression},
};
use crate::{
    SessionSql,
    leasing::{DEADLINE, SECOND, WITH},
    session::{ELSEWHERE, GATE_END, LATE},
};

/// The time until the deadline, in ms.
const LEFT_MS: &str = "clock + deadline - date_part('epoch', clock_timestamp()) * 1000";

/// `table` has its schema, and no dot in its own name.
///
/// The server parses each call anew, so the parameters are few, and need no conversion.
pub(super) fn procedures(table: &str) -> Procedures {
    let both = [("id", "text"), ("clock", "bigint"), ("deadline", "int")];
    let of_begin = [&both[..], &[("gid", "text"), ("instance", "bigint")]].concat();
    let of_end = [&both[..], &[("node_or_lock", "text"), ("second_letter", "text")]].concat();
    Procedures::of_pair(table, (of_begin, begin(table)), (of_end, end(table)))
}

/// The statements of a branch, and those that decide if there is a `lock`.
pub(super) fn statements(
    (id, gid): (&str, &str),
    (procedures, server): (&Procedures, &ServerFacts),
    lock: Option<i64>,
) -> (SessionSql, Vec<String>) {
    let ([begin, end], gid) = (procedures.names(), gid_expression(gid));
    let ServerFacts { clock_ms, instance, node, .. } = server;
    let begin = format!("CALL {begin}('{id}', {clock_ms}, {DEADLINE}, {gid}, {instance})");
    let end = |rest: &str| format!("CALL {end}('{id}', {clock_ms}, {DEADLINE}, {rest})");
    let sql = SessionSql {
        database: "postgres",
        begin: vec!["BEGIN".into(), begin],
        prepare: vec![end(&format!("'{node}', NULL")), format!("PREPARE TRANSACTION '{id}'")],
        commit: vec![format!("COMMIT PREPARED '{id}'")],
        rollback: vec!["ROLLBACK".into()],
        ..SessionSql::default()
    };
    let decide = lock.map(|lock| [end(&format!("'{lock}', '{SECOND}'")), "COMMIT".into()]);
    (sql, decide.into_iter().flatten().collect())
}

/// An application without timeouts of its own has `00` as their values, or `000`.
fn begin(table: &str) -> String {
    let current = TIMEOUTS.map(|name| format!("coalesce(current_setting('{name}', true), '')"));
    let current = current.join(" || ");
    let set = |count: usize| {
        let each = |value, name| format!("set_config('{name}', {value}, true)");
        TIMEOUTS[..count].iter().fold("CAST(left_ms AS text)".to_owned(), each)
    };
    format!(
        "DECLARE left_ms int = greatest({LEFT_MS}, 0); done text = {current}; \
         rest interval; BEGIN \
         IF {INSTANCE} <> instance THEN RAISE '{ELSEWHERE}, or the server was restarted'; \
         ELSIF left_ms < 1 THEN RAISE '{LATE}'; \
         ELSIF done = '00' THEN done = {}; \
         ELSIF done = '000' THEN done = {}; \
         ELSE rest = left_ms * interval '1ms'; done = concat({}); END IF; \
         done = set_config('application_name', id || '{NAME_END} ' || deadline, true); \
         INSERT INTO {table} (branch, gid) VALUES (id || '{GATE_END}', ''), (id, gid); \
         EXECUTE 'DECLARE ' || quote_ident(id) || {}; END",
        set(2),
        set(3),
        timeouts(),
        quoted(&format!(" NO SCROLL {NO_COMMIT}"))
    )
}

/// This fails in a failed block, where `PREPARE TRANSACTION` and `COMMIT` would roll back without
/// an error. The application may have taken a role for its work that may not write marks.
///
/// A branch that prepares passes the oid of the node's user, and no letter. One that decides passes
/// the lock that cuts take.
fn end(table: &str) -> String {
    let with =
        format!("INSERT INTO {table} (branch, gid) VALUES (id || '{WITH}' || second_letter, '')");
    format!(
        "DECLARE guard refcursor = id; done text; taken text; BEGIN \
         IF NOT starts_with(current_setting('application_name'), id) THEN \
         IF NOT EXISTS (SELECT FROM pg_cursors WHERE name = id) THEN \
         RAISE 'Handfast: the transaction of this branch has ended, or never began'; END IF; \
         done = set_config('application_name', id || '{NAME_END} ' || deadline, true); \
         END IF; \
         IF second_letter IS NULL THEN \
         IF NOT pg_has_role(CAST(node_or_lock AS oid), current_user, {MAY_SET}) THEN \
         RAISE 'Handfast: the node could not finish this branch; GRANT % TO %', \
         quote_ident(current_user), CAST(CAST(node_or_lock AS oid) AS regrole); END IF; \
         ELSE done = pg_advisory_xact_lock_shared(CAST(node_or_lock AS bigint)); \
         IF current_setting('synchronous_commit') = 'off' THEN \
         done = set_config('synchronous_commit', 'on', true); END IF; \
         IF second_letter = '' THEN NULL; \
         ELSIF current_setting('transaction_read_only') = 'on' THEN \
         RAISE 'Handfast: a read-only session cannot decide for another; join it last'; \
         ELSIF current_user = session_user OR has_table_privilege({}, 'insert') THEN {with}; \
         ELSE taken = current_setting('role'); done = set_config('role', 'none', true); {with}; \
         done = set_config('role', taken, true); END IF; END IF; \
         IF {LEFT_MS} <= 0 THEN RAISE '{LATE}'; END IF; CLOSE guard; END",
        quoted(table)
    )
}
