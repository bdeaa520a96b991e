//! The statements of a leased branch on MariaDB.
//!
//! A list is one compound statement, because drivers send no lists by default. The server pays
//! for each check and assignment in it as for a statement, so these are few, and `:=` saves a value
//! where it is read. No driver takes that for a parameter.
//!
//! The first branch of a connection checks its server, and prepares the two statements that enter
//! and leave a branch. These end with the connection, so later branches fail wherever else they are
//! sent. They name no table, so the server never has to prepare them again.

use sha2::{Digest, Sha256};

use super::{Script, place, refuse};
use crate::{
    SessionSql,
    hex::hex,
    mysql::{connect::IS_READ_ONLY, xa},
    session::{ELSEWHERE, LATE, READ_ONLY, TAKEN},
};

/// The settings that end the work by the deadline, in seconds, and whether 0 turns each off. The
/// first one takes the place of `wait_timeout`, as the branch has written its mark. The last two
/// still hold where a driver's query timeout overrides the second.
const TIMEOUTS: [(&str, bool); 4] = [
    ("idle_write_transaction_timeout", true),
    ("max_statement_time", true),
    ("innodb_lock_wait_timeout", false),
    ("lock_wait_timeout", false),
];

const NOT_SET_UP: &str = "Handfast: send the full begin";
/// Stands for a question mark, which a driver would take for a parameter of its own.
const PARAMETER: char = '^';
/// In hexadecimal digits, which every character set of a connection has. MariaDB 10.11 garbles a
/// cast to binary in `USING`.
const DATABASE: &str = "HEX(DATABASE())";

/// The statements of a branch, and those that decide if there is a row to `lock`.
pub(super) fn leased_sql(script: &Script<'_>, lock: Option<&str>) -> (SessionSql, Vec<String>) {
    let xid = xa::xid(script.id);
    let (end, leave) =
        (format!("XA END {xid}"), format!("EXECUTE handfast_leave USING '{}'", script.id));
    let in_time = format!("@@timestamp < {} / 1e3", script.deadline_ms);
    // The server itself would let an administrator commit although it is read-only.
    let checked = |statements: &str| {
        only_if(&in_time, &only_if(&format!("NOT {IS_READ_ONLY}"), statements, READ_ONLY), LATE)
    };
    let sql = SessionSql {
        database: "mysql",
        begin: compound(&begin(script)),
        prepare: vec![checked(&format!("{end}; XA PREPARE {xid}"))],
        commit: compound(&format!("XA COMMIT {xid}; {leave}")),
        // After a deadlock `XA END` fails, and the rest still saves the connection.
        rollback: [vec![end.clone()], compound(&format!("XA ROLLBACK {xid}; {leave}"))].concat(),
        close: true,
        reset: Vec::new(),
    };
    // The commit comes last, so that no error follows it.
    let commit = checked(&format!("{leave}; {end}; XA COMMIT {xid} ONE PHASE"));
    let decide = lock.map(|lock| compound(&format!("{}; {commit}", script.share_lock(lock))));
    (sql, decide.unwrap_or_default())
}

/// The server takes a tenth of a branch's time to read the set-up that it then skips.
pub(super) fn quick_begin(script: &Script<'_>) -> Vec<String> {
    compound(&start(script))
}

fn begin(script: &Script<'_>) -> String {
    let ready = format!("CONCAT('{}', {DATABASE})", set_up_hash(script));
    let is_here = format!("{} = '{}'", place(script.server), script.place);
    let set_up = format!("{}; SET @handfast_ready = CAST({ready} AS BINARY)", prepare_both());
    // As a string, it is parsed only when it runs.
    let set_up = quoted(&only_if(&is_here, &set_up, ELSEWHERE));
    format!(
        "IF (@handfast_ready = {ready}) IS NOT TRUE THEN EXECUTE IMMEDIATE {set_up}; END IF; {}",
        start(script)
    )
}

fn start(script: &Script<'_>) -> String {
    let (id, hash, deadline_ms) = (script.id, set_up_hash(script), &script.deadline_ms);
    format!(
        "EXECUTE handfast_enter USING '{hash}', {DATABASE}, {deadline_ms}, '{id}'; XA START {}; {}",
        xa::xid(id),
        script.leased_insert()
    )
}

/// Other resources, and nodes of other versions, may use the same connection.
fn set_up_hash(script: &Script<'_>) -> String {
    hex(&Sha256::digest(format!("{}{}", script.place, prepare_both()))[..8])
}

/// A `SET` changes nothing unless all of its values are taken, and the name lock is the last check.
fn prepare_both() -> String {
    let check = refuse(&format!(
        "WHEN (@handfast_ready = CONCAT({PARAMETER}, {PARAMETER})) IS NOT TRUE THEN '{NOT_SET_UP}' \
         WHEN (@handfast_s := CAST(CEIL({PARAMETER} / 1e3 - @@timestamp) AS SIGNED)) <= 0 \
         THEN '{LATE}' WHEN {IS_READ_ONLY} THEN '{READ_ONLY}' \
         WHEN GET_LOCK({PARAMETER}, 0) IS NOT TRUE THEN '{TAKEN}'"
    ));
    let shorten = assign_timeouts(|name, can_be_off| {
        let saved = format!("(@handfast_{name} := @@{name})");
        match can_be_off {
            true => format!("IF({saved} BETWEEN 1e-6 AND @handfast_s, @@{name}, @handfast_s)"),
            false => format!("LEAST({saved}, @handfast_s)"),
        }
    });
    let restore = assign_timeouts(|name, _| format!("@handfast_{name}"));
    let leave = format!("SET @handfast_s = RELEASE_LOCK({PARAMETER}), {restore}");
    let each = [("enter", format!("{check}, {shorten}")), ("leave", leave)].map(|(name, text)| {
        let text = format!("REPLACE({}, '{PARAMETER}', CHAR(63))", quoted(&text));
        format!("PREPARE handfast_{name} FROM {text}")
    });
    each.join("; ")
}

fn assign_timeouts(value: impl Fn(&str, bool) -> String) -> String {
    TIMEOUTS.map(|(name, can_be_off)| format!("{name} = {}", value(name, can_be_off))).join(", ")
}

/// It is a compound statement by itself.
fn only_if(condition: &str, statements: &str, refusal: &str) -> String {
    format!(
        "IF {condition} THEN {statements}; \
         ELSE SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = '{refusal}'; END IF"
    )
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

pub(super) fn compound(statements: &str) -> Vec<String> {
    vec![format!("BEGIN NOT ATOMIC {statements}; END")]
}
