//! The statements of a leased branch on MariaDB.
//!
//! Each list is one compound statement, because drivers send no lists by default. The server pays
//! for each check and assignment in it as for a statement, so these are few, and `:=` saves a value
//! where it is read. No driver takes that for a parameter.
//!
//! The first branch of a connection checks its server, and prepares the two statements for the
//! timeouts. These end with the connection, so later branches fail wherever else they are sent.

use sha2::{Digest, Sha256};

use super::{Script, place};
use crate::{
    SessionSql,
    hex::hex,
    mysql::xa,
    session::{ELSEWHERE, LATE, TAKEN},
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

/// The statements of a branch, and those that decide if there is a row to `lock`.
pub(super) fn leased_sql(script: &Script<'_>, lock: Option<&str>) -> (SessionSql, Vec<String>) {
    let (id, xid, left_s) = (script.id, xa::xid(script.id), script.left_s());
    let (end, release) = (format!("XA END {xid}"), format!("RELEASE_LOCK('{id}')"));
    let restore = "EXECUTE handfast_restore";
    let leave = format!("DO {release}; {restore}");
    let late = |or: &str| refuse_if(&format!("{left_s} <= 0{or}"), &format!("'{LATE}'"));
    let sql = SessionSql {
        database: "mysql",
        begin: compound(&begin(script)),
        prepare: compound(&format!("{}; {end}; XA PREPARE {xid}", late(""))),
        commit: compound(&format!("XA COMMIT {xid}; {leave}")),
        rollback: compound(&format!("{end}; XA ROLLBACK {xid}; {leave}")),
        close: true,
        reset: Vec::new(),
    };
    // The commit comes last, so that no error follows it.
    let decide = lock.map(|lock| {
        let (rows, late) = (script.share_lock(lock), late(&format!(" OR NOT {release}")));
        compound(&format!("{rows}; {late}; {restore}; {end}; XA COMMIT {xid} ONE PHASE"))
    });
    (sql, decide.unwrap_or_default())
}

/// The server takes a tenth of a branch's time to read the set-up that it then skips. A `CASE`
/// without a match fails, so no `SIGNAL` must be parsed.
pub(super) fn quick_begin(script: &Script<'_>) -> Vec<String> {
    compound(&format!("CASE WHEN {} THEN {}; END CASE", may_start(script), start(script)))
}

fn begin(script: &Script<'_>) -> String {
    let (id, place, expected) = (script.id, place(script.server), script.place);
    let is_refused = format!(
        "(@handfast_why := CASE WHEN {place} <> '{expected}' THEN '{ELSEWHERE}' \
         WHEN {} <= 0 THEN '{LATE}' \
         WHEN GET_LOCK('{id}', 0) THEN NULL ELSE '{TAKEN}' END) IS NOT NULL",
        note_left_s(script)
    );
    let (check, prepare) = (refuse_if(&is_refused, "@handfast_why"), prepare_timeouts());
    let set_up =
        format!("{check}; {prepare}; SET @handfast_ready = CAST({} AS BINARY)", ready(script));
    // As a string, it is parsed only when it runs.
    let set_up = compound(&set_up).concat().replace('\'', "''");
    let (may_start, start) = (may_start(script), start(script));
    format!("IF {may_start} IS NOT TRUE THEN EXECUTE IMMEDIATE '{set_up}'; END IF; {start}")
}

/// Whether the connection is set up, and the branch is in time. If so, it has taken the name lock.
fn may_start(script: &Script<'_>) -> String {
    let (id, ready, left_s) = (script.id, ready(script), note_left_s(script));
    format!("IF(@handfast_ready = {ready} AND {left_s} > 0, GET_LOCK('{id}', 0), 0)")
}

fn start(script: &Script<'_>) -> String {
    let (xid, insert) = (xa::xid(script.id), script.leased_insert());
    format!("EXECUTE handfast_shorten; XA START {xid}; {insert}")
}

fn note_left_s(script: &Script<'_>) -> String {
    format!("(@handfast_s := CAST(CEIL({}) AS SIGNED))", script.left_s())
}

/// Other resources, and nodes of other versions, may use the same connection.
fn ready(script: &Script<'_>) -> String {
    let hash = hex(&Sha256::digest(format!("{}{}", script.place, prepare_timeouts()))[..8]);
    format!("CONCAT('{hash}', DATABASE())")
}

fn prepare_timeouts() -> String {
    let shorten = set_timeouts(|name, can_be_off| {
        let saved = format!("(@handfast_{name} := @@{name})");
        match can_be_off {
            true => format!("IF({saved} BETWEEN 1e-6 AND @handfast_s, @@{name}, @handfast_s)"),
            false => format!("LEAST({saved}, @handfast_s)"),
        }
    });
    let restore = set_timeouts(|name, _| format!("@handfast_{name}"));
    format!("PREPARE handfast_shorten FROM '{shorten}'; PREPARE handfast_restore FROM '{restore}'")
}

fn set_timeouts(value: impl Fn(&str, bool) -> String) -> String {
    let each = TIMEOUTS.map(|(name, can_be_off)| format!("{name} = {}", value(name, can_be_off)));
    format!("SET {}", each.join(", "))
}

fn refuse_if(condition: &str, message: &str) -> String {
    format!("IF {condition} THEN SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = {message}; END IF")
}

pub(super) fn compound(statements: &str) -> Vec<String> {
    vec![format!("BEGIN NOT ATOMIC {statements}; END")]
}
