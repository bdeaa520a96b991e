//! The statements of the sessions of a lease, and their two procedures.
//!
//! They do what [the others](super::script) do, with less work for the server. They take no locks
//! for a vote, because the application sees for itself that it has prepared.

use super::{
    MAY_SET, NAME_END,
    checks::{INSTANCE, TIMEOUTS, quoted, timeouts},
    procedures::Procedures,
    script::{ServerFacts, gid_expression},
};
use crate::{
    SessionSql,
    leasing::{DEADLINE, SECOND, Unguarded, WITH},
    session::{ELSEWHERE, GATE_END, LATE},
};

/// The time until the deadline, in ms.
const LEFT_MS: &str = "clock + deadline - date_part('epoch', clock_timestamp()) * 1000";
const IS_IN_TIME: &str = "clock_timestamp() < to_timestamp((clock + deadline) / float8 '1000')";

/// As [`super::checks::NO_COMMIT`], with the query that is quickest to plan.
const GUARD: &str = "NO SCROLL CURSOR WITH HOLD FOR SELECT current_setting('Handfast: only the \
                     node commits a session branch; send BEGIN first, and no COMMIT')";

/// `table` has its schema, and no dot in its own name.
///
/// The server parses each call anew, so the parameters are few, and need no conversion.
pub(super) fn procedures(table: &str, has_transaction_timeout: bool) -> Procedures {
    let both = [("id", "text"), ("clock", "bigint"), ("deadline", "int"), ("is_guarded", "bool")];
    let of_begin = [&both[..], &[("gid", "text"), ("instance", "bigint")]].concat();
    let of_end = [&both[..], &[("node_or_lock", "text"), ("second_letter", "text")]].concat();
    let settings = &TIMEOUTS[..2 + usize::from(has_transaction_timeout)];
    Procedures::of_pair(table, (of_begin, begin(table, settings)), (of_end, end(table)))
}

/// The statements of a branch, and those that decide if there is a `lock`.
pub(super) fn statements(
    (id, gid): (&str, &str),
    (procedures, server): (&Procedures, &ServerFacts),
    lock: Option<i64>,
) -> (SessionSql, Vec<String>, Unguarded) {
    let ([begin, end], gid) = (procedures.names(), gid_expression(gid));
    let ServerFacts { clock_ms, instance, node, .. } = server;
    let [(begin, prepare, decide), unguarded] = [true, false].map(|is_guarded| {
        let both = format!("'{id}', {clock_ms}, {DEADLINE}, {is_guarded}");
        let end = |rest: &str| format!("CALL {end}({both}, {rest})");
        let decide = |lock| vec![end(&format!("'{lock}', '{SECOND}'")), "COMMIT".into()];
        (
            vec!["BEGIN".into(), format!("CALL {begin}({both}, {gid}, {instance})")],
            vec![end(&format!("'{node}', NULL")), format!("PREPARE TRANSACTION '{id}'")],
            lock.map(decide).unwrap_or_default(),
        )
    });
    let sql = SessionSql {
        database: "postgres",
        begin,
        prepare,
        commit: vec![format!("COMMIT PREPARED '{id}'")],
        rollback: vec!["ROLLBACK".into()],
        ..SessionSql::default()
    };
    let ((begin, prepare, decide_unguarded), guard) =
        (unguarded, format!("DECLARE \"{id}\" {GUARD}"));
    (sql, decide, Unguarded { begin, guard: vec![guard], prepare, decide: decide_unguarded })
}

/// In each transaction the server sets up every expression that it reaches, and takes a snapshot
/// for it. So one does it all, unless the application has `settings` of its own, or is refused.
fn begin(table: &str, settings: &[&str]) -> String {
    let current = Vec::from_iter(settings.iter().map(|name| format!("current_setting('{name}')")));
    let (current, all_off, name) = (current.join(" || "), "0".repeat(settings.len()), set_name());
    let left_ms = format!("CAST(greatest({LEFT_MS}, 0) AS int)");
    let each = |value, name| format!("set_config('{name}', {value}, true)");
    let set = settings.iter().fold(format!("CAST({left_ms} AS text)"), each);
    format!(
        "BEGIN IF (CASE WHEN {INSTANCE} <> instance THEN true \
         WHEN {current} <> '{all_off}' THEN true ELSE {set} = '0' OR {name} IS NULL END) THEN \
         DECLARE rest interval = {left_ms} * interval '1ms'; done text; BEGIN \
         IF {INSTANCE} <> instance THEN RAISE '{ELSEWHERE}, or the server was restarted'; \
         ELSIF rest = '0' THEN RAISE '{LATE}'; END IF; done = concat({}, {name}); END; END IF; \
         INSERT INTO {table} (branch, gid) VALUES (id || '{GATE_END}', ''), (id, gid); \
         IF is_guarded THEN EXECUTE format({}, id); END IF; END",
        timeouts(),
        quoted(&format!("DECLARE %I {GUARD}"))
    )
}

fn set_name() -> String {
    format!("set_config('application_name', concat(id, '{NAME_END} ', deadline), true)")
}

/// This fails in a failed block, where `PREPARE TRANSACTION` and `COMMIT` would roll back without
/// an error. The application may have taken a role for its work that may not write marks.
///
/// A branch that prepares passes the oid of the node's user, and no letter. One that decides passes
/// the lock that cuts take, and reads the clock once it has that. If it has changed no setting, one
/// expression makes all checks.
fn end(table: &str) -> String {
    let (name, has_name) = (set_name(), "starts_with(current_setting('application_name'), id)");
    let lock = "pg_advisory_xact_lock_shared(CAST(node_or_lock AS bigint))";
    let has_changed = format!("NOT {has_name} OR current_setting('synchronous_commit') = 'off'");
    let may_finish = format!("pg_has_role(CAST(node_or_lock AS oid), current_user, {MAY_SET})");
    let with =
        format!("INSERT INTO {table} (branch, gid) VALUES (id || '{WITH}' || second_letter, '')");
    format!(
        "BEGIN <<checks>> BEGIN \
         IF second_letter = '' THEN EXIT checks WHEN CASE WHEN {has_changed} THEN false \
         WHEN {lock} IS NOT NULL THEN {IS_IN_TIME} END; \
         ELSIF second_letter IS NULL THEN \
         EXIT checks WHEN {has_name} AND {may_finish} AND {IS_IN_TIME}; \
         ELSIF (CASE WHEN {has_changed} OR current_user <> session_user \
         OR current_setting('transaction_read_only') = 'on' THEN false \
         WHEN {lock} IS NOT NULL THEN {IS_IN_TIME} END) THEN {with}; EXIT checks; END IF; \
         DECLARE done text; taken text; BEGIN IF NOT {has_name} THEN \
         IF pg_current_xact_id_if_assigned() IS NULL \
         OR is_guarded AND NOT EXISTS (SELECT FROM pg_cursors WHERE name = id) THEN \
         RAISE 'Handfast: the transaction of this branch has ended, or never began'; END IF; \
         done = {name}; END IF; \
         IF second_letter IS NULL THEN \
         IF NOT {may_finish} THEN \
         RAISE 'Handfast: the node could not finish this branch; GRANT % TO %', \
         quote_ident(current_user), CAST(CAST(node_or_lock AS oid) AS regrole); END IF; \
         ELSE done = {lock}; \
         IF current_setting('synchronous_commit') = 'off' THEN \
         done = set_config('synchronous_commit', 'on', true); END IF; \
         IF second_letter = '' THEN NULL; \
         ELSIF current_setting('transaction_read_only') = 'on' THEN \
         RAISE 'Handfast: a read-only session cannot decide for another; join it last'; \
         ELSIF current_user = session_user OR has_table_privilege({}, 'insert') THEN {with}; \
         ELSE taken = current_setting('role'); done = set_config('role', 'none', true); {with}; \
         done = set_config('role', taken, true); END IF; END IF; \
         IF NOT {IS_IN_TIME} THEN RAISE '{LATE}'; END IF; END; END; \
         IF is_guarded THEN DECLARE guard refcursor = id; BEGIN CLOSE guard; END; END IF; END",
        quoted(table)
    )
}
