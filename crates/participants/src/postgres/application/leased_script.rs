//! The statements of the sessions of a lease, and their procedures.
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
    postgres::role::{READ_ONLY, is_read_only, may_be_read_only},
    session::{ELSEWHERE, GATE_END, LATE},
};

/// How a statement refers to the values of its branch.
struct Values {
    id: &'static str,
    clock: &'static str,
    deadline: &'static str,
}

const IN_PROCEDURE: Values = Values { id: "id", clock: "clock", deadline: "deadline" };
const BOUND: Values =
    Values { id: "CAST($1 AS text)", clock: "CAST($2 AS bigint)", deadline: "CAST($3 AS int)" };

/// The oid of the node's user, in the routines that begin a branch.
const NODE_USER: &str = "CAST(node AS oid)";

/// As [`super::checks::NO_COMMIT`], with the query that is quickest to plan.
const GUARD: &str = "NO SCROLL CURSOR WITH HOLD FOR SELECT current_setting('Handfast: only the \
                     node commits a session branch; send BEGIN first, and no COMMIT')";

/// `table` has its schema, and no dot in its own name.
///
/// The server parses each call anew, so the parameters are few, and need no conversion.
pub(super) fn procedures(table: &str, has_transaction_timeout: bool) -> Procedures {
    let values = [("id", "text"), ("clock", "bigint"), ("deadline", "int")];
    let with = |more: &[(&'static str, &'static str)]| [&values[..], more].concat();
    let (is_guarded, instance) = (("is_guarded", "bool"), ("instance", "bigint"));
    let node = ("node", "text");
    let of_begin = with(&[is_guarded, ("gid", "text"), instance, node]);
    let of_end = with(&[is_guarded, ("node_or_lock", "text"), ("second_letter", "text")]);
    let (begin, end) = ((of_begin, begin(table, has_transaction_timeout)), (of_end, end(table)));
    let begin_function = format!("{}; {}", unusual_begin(), refuse_read_only());
    let functions = [(with(&[instance, node]), begin_function), end.clone()];
    Procedures::with_functions(table, [begin, end], functions)
}

/// The statements of a branch, and those that decide if there is a `lock`.
pub(super) fn statements(
    (table, id, gid): (&str, &str, &str),
    (procedures, server): (&Procedures, &ServerFacts),
    lock: Option<i64>,
) -> (SessionSql, Vec<String>, Unguarded) {
    let bound = bound_statements((table, id, gid), (procedures, server), lock);
    let ([begin, end], gid) = (procedures.names(), gid_expression(gid));
    let ServerFacts { clock_ms, instance, node, .. } = server;
    let [(begin, prepare, decide), unguarded] = [true, false].map(|is_guarded| {
        let both = format!("'{id}', {clock_ms}, {DEADLINE}, {is_guarded}");
        let end = |rest: &str| format!("CALL {end}({both}, {rest})");
        let decide = |lock| vec![end(&format!("'{lock}', '{SECOND}'")), "COMMIT".into()];
        (
            vec!["BEGIN".into(), format!("CALL {begin}({both}, {gid}, {instance}, '{node}')")],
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
    (sql, decide, Unguarded { begin, guard: vec![guard], prepare, decide: decide_unguarded, bound })
}

/// `begin`, `prepare` and `decide`, unguarded. The server plans them once, so they make the usual
/// checks themselves, which is quicker than any call. All other cases go to a function.
fn bound_statements(
    (table, id, gid): (&str, &str, &str),
    (procedures, server): (&Procedures, &ServerFacts),
    lock: Option<i64>,
) -> [Vec<(String, Vec<String>)>; 3] {
    let ([begin, end], clock) = (procedures.function_names(), server.clock_ms.to_string());
    let bare = |text: &str| (text.to_owned(), Vec::new());
    let bound = |text: String, more: &[&str]| {
        let params = [&[id, clock.as_str(), DEADLINE][..], more].concat();
        (text, Vec::from_iter(params.into_iter().map(String::from)))
    };
    let is_unusual = BOUND.begin_unless_unusual("$4", server.has_transaction_timeout);
    let may_be_read_only = may_be_read_only("CAST($7 AS oid)");
    let mark = format!(
        "INSERT INTO {table} (branch, gid) VALUES \
         ($5, CASE WHEN {may_be_read_only} OR {is_unusual} \
         THEN {begin}($1, $2, $3, $4, CAST($7 AS text)) ELSE '' END), ($1, $6)"
    );
    let mark = bound(mark, &[&server.instance, &format!("{id}{GATE_END}"), gid, &server.node]);
    let check = |is_usual: String, second_letter: &str| {
        format!(
            "SELECT WHERE CASE WHEN {is_usual} THEN false \
             ELSE {end}($1, $2, $3, false, CAST($4 AS text), {second_letter}) IS NULL END"
        )
    };
    let may_prepare = bound(check(BOUND.is_usual_prepare("$4"), "NULL"), &[&server.node]);
    let decide = |lock: i64| {
        let is_usual = format!("CASE WHEN $5 = '' THEN {} END", BOUND.is_usual_decision("$4"));
        vec![bound(check(is_usual, "$5"), &[&lock.to_string(), SECOND]), bare("COMMIT")]
    };
    [
        vec![bare("BEGIN"), mark],
        vec![may_prepare, bare(&format!("PREPARE TRANSACTION '{id}'"))],
        lock.map(decide).unwrap_or_default(),
    ]
}

/// Each method returns an expression.
impl Values {
    /// The time until the deadline.
    fn left_ms(&self) -> String {
        let Self { clock, deadline, .. } = self;
        let now_ms = "date_part('epoch', clock_timestamp()) * 1000";
        format!("CAST(greatest({clock} + {deadline} - {now_ms}, 0) AS int)")
    }

    fn is_in_time(&self) -> String {
        let Self { clock, deadline, .. } = self;
        format!("clock_timestamp() < to_timestamp(({clock} + {deadline}) / float8 '1000')")
    }

    fn set_name(&self) -> String {
        let Self { id, deadline, .. } = self;
        format!("set_config('application_name', concat({id}, '{NAME_END} ', {deadline}), true)")
    }

    fn has_name(&self) -> String {
        format!("starts_with(current_setting('application_name'), {})", self.id)
    }

    fn has_changed_settings(&self) -> String {
        format!("NOT {} OR current_setting('synchronous_commit') = 'off'", self.has_name())
    }

    /// In each transaction the server sets up every expression that it reaches, and takes a
    /// snapshot for it. So this one sets the name and all timeouts. It is true if the application
    /// has timeouts of its own, or must be refused: then [`unusual_begin`] follows.
    fn begin_unless_unusual(&self, instance: &str, has_transaction_timeout: bool) -> String {
        let settings = &TIMEOUTS[..2 + usize::from(has_transaction_timeout)];
        let current = Vec::from_iter(settings.iter().map(|it| format!("current_setting('{it}')")));
        let (current, all_off) = (current.join(" || "), "0".repeat(settings.len()));
        let each = |value, name| format!("set_config('{name}', {value}, true)");
        let set = settings.iter().fold(format!("CAST({} AS text)", self.left_ms()), each);
        format!(
            "(CASE WHEN {INSTANCE} <> {instance} THEN true \
             WHEN {current} <> '{all_off}' THEN true ELSE {set} = '0' OR {} IS NULL END)",
            self.set_name()
        )
    }

    fn is_usual_prepare(&self, node: &str) -> String {
        format!("{} AND {} AND {}", self.has_name(), may_finish(node), self.is_in_time())
    }

    /// It reads the clock once it has the lock.
    fn is_usual_decision(&self, lock: &str) -> String {
        let (has_changed, lock) = (self.has_changed_settings(), share_lock(lock));
        let is_in_time = self.is_in_time();
        format!("CASE WHEN {has_changed} THEN false WHEN {lock} IS NOT NULL THEN {is_in_time} END")
    }
}

fn may_finish(node: &str) -> String {
    format!("pg_has_role(CAST({node} AS oid), current_user, {MAY_SET})")
}

fn share_lock(lock: &str) -> String {
    format!("pg_advisory_xact_lock_shared(CAST({lock} AS bigint))")
}

fn begin(table: &str, has_transaction_timeout: bool) -> String {
    format!(
        "BEGIN IF {} THEN {}; END IF; IF {} THEN {}; END IF; \
         INSERT INTO {table} (branch, gid) VALUES (id || '{GATE_END}', ''), (id, gid); \
         IF is_guarded THEN EXECUTE format({}, id); END IF; END",
        IN_PROCEDURE.begin_unless_unusual("instance", has_transaction_timeout),
        unusual_begin(),
        may_be_read_only(NODE_USER),
        refuse_read_only(),
        quoted(&format!("DECLARE %I {GUARD}"))
    )
}

fn unusual_begin() -> String {
    format!(
        "DECLARE rest interval = {} * interval '1ms'; done text; BEGIN \
         IF {INSTANCE} <> instance THEN RAISE '{ELSEWHERE}, or the server was restarted'; \
         ELSIF rest = '0' THEN RAISE '{LATE}'; END IF; done = concat({}, {}); END",
        IN_PROCEDURE.left_ms(),
        timeouts(),
        IN_PROCEDURE.set_name()
    )
}

/// The node is not asked before a leased branch begins, so the branch itself must notice a
/// switch-over. The server would let a connection that was open before write to the old primary.
fn refuse_read_only() -> String {
    format!(
        "IF {} THEN RAISE read_only_sql_transaction USING MESSAGE = 'Handfast: the database is \
         read-only ({READ_ONLY} is on); after a switch-over, connect to the new primary'; END IF",
        is_read_only(NODE_USER)
    )
}

/// This fails in a failed block, where `PREPARE TRANSACTION` and `COMMIT` would roll back without
/// an error. The application may have taken a role for its work that may not write marks.
///
/// A branch that prepares passes the oid of the node's user, and no letter. One that decides passes
/// the lock that cuts take, and reads the clock once it has that. If it has changed no setting, one
/// expression makes all checks.
fn end(table: &str) -> String {
    let (values, last) = (IN_PROCEDURE, "node_or_lock");
    let (name, has_name) = (values.set_name(), values.has_name());
    let (has_changed, is_in_time) = (values.has_changed_settings(), values.is_in_time());
    let (lock, may_finish) = (share_lock(last), may_finish(last));
    let (decides, prepares) = (values.is_usual_decision(last), values.is_usual_prepare(last));
    let with =
        format!("INSERT INTO {table} (branch, gid) VALUES (id || '{WITH}' || second_letter, '')");
    format!(
        "BEGIN <<checks>> BEGIN \
         IF second_letter = '' THEN EXIT checks WHEN {decides}; \
         ELSIF second_letter IS NULL THEN EXIT checks WHEN {prepares}; \
         ELSIF (CASE WHEN {has_changed} OR current_user <> session_user \
         OR current_setting('transaction_read_only') = 'on' THEN false \
         WHEN {lock} IS NOT NULL THEN {is_in_time} END) THEN {with}; EXIT checks; END IF; \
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
         IF NOT {is_in_time} THEN RAISE '{LATE}'; END IF; END; END; \
         IF is_guarded THEN DECLARE guard refcursor = id; BEGIN CLOSE guard; END; END IF; END",
        quoted(table)
    )
}
