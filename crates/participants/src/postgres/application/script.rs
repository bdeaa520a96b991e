//! The statements that an application sends.
//!
//! They hold nothing that a driver could read as a parameter, and all that they set ends with the
//! transaction, so the connection may come from any pool.

use handfast_core::id::BranchId;

use super::{MAY_SET, NAME_END, PLACE};
use crate::{
    Branch, SessionSql,
    session::{ELSEWHERE, LATE, TAKEN, gate},
};

/// The settings that end the work by the deadline. The last exists from version 17 on, and is the
/// only one that counts from now: the others count for each statement and each pause.
const TIMEOUTS: &str =
    "'statement_timeout', 'idle_in_transaction_session_timeout', 'transaction_timeout'";

/// What the statements of one branch are made of.
pub(super) struct Script<'a> {
    pub(super) branch: &'a Branch,
    /// The marker table.
    pub(super) table: &'a str,
    /// The role under which it is prepared, if not the application's own.
    pub(super) role: Option<&'a str>,
    /// What [`PLACE`] answers the node.
    pub(super) place: &'a str,
    /// By the server's clock, since 1970.
    pub(super) deadline_ms: &'a str,
    /// The oid of the node's user.
    pub(super) node: &'a str,
}

impl Script<'_> {
    pub(super) fn sql(&self) -> SessionSql {
        let prepare = format!("PREPARE TRANSACTION '{}'", self.branch.id);
        SessionSql {
            database: "postgres",
            begin: vec!["BEGIN".into(), run(&self.begin())],
            prepare: vec![run(&self.end()), prepare],
            rollback: vec!["ROLLBACK".into()],
            close: false,
        }
    }

    /// The cursor keeps the application from committing by itself: a commit must compute the rows
    /// of a cursor that outlives it, and this one's fail.
    fn begin(&self) -> String {
        let Self { branch: Branch { id, gid }, table, place, node, .. } = self;
        let owner = self.role.map_or("current_user".into(), |role| format!("'{role}'"));
        let gid = gid.replace(['\'', '\\'], "").replace(':', "' || chr(58) || '");
        let (left_ms, key, gate) = (self.left_ms(), lock_key(id), gate(id));
        format!(
            "DECLARE left_ms bigint = {left_ms}; owner name = {owner}; setting text; BEGIN \
             IF {PLACE} <> '{place}' THEN \
             RAISE '{ELSEWHERE}, or the server was restarted'; END IF; \
             IF left_ms <= 0 THEN RAISE '{LATE}'; END IF; \
             IF NOT pg_has_role(CAST({node} AS oid), owner, {MAY_SET}) THEN RAISE USING MESSAGE = \
             concat('Handfast: the node could not finish this branch; GRANT ', quote_ident(owner), \
             ' TO ', CAST({node} AS regrole)); END IF; \
             IF NOT pg_has_role(session_user, owner, {MAY_SET}) THEN RAISE USING MESSAGE = \
             concat('Handfast: this user could not prepare the branch; GRANT ', \
             quote_ident(owner), ' TO ', quote_ident(session_user)); END IF; \
             FOREACH setting IN ARRAY ARRAY[{TIMEOUTS}] LOOP \
             IF date_part('epoch', CAST(current_setting(setting, true) AS interval)) * 1000 \
             NOT BETWEEN 1 AND left_ms THEN \
             PERFORM set_config(setting, '0', true); \
             PERFORM set_config(setting, concat(left_ms), true); END IF; END LOOP; \
             IF NOT pg_try_advisory_xact_lock({key}) THEN RAISE '{TAKEN}'; END IF; \
             SET LOCAL application_name = '{id}{NAME_END}'; \
             INSERT INTO {table} (branch, gid) VALUES ('{gate}', ''), ('{id}', '{gid}'); \
             EXECUTE 'DECLARE \"{id}\" CURSOR WITH HOLD FOR SELECT CAST(concat(''Handfast: only \
             the node commits a session branch; send BEGIN first, and no COMMIT'') AS int)'; END"
        )
    }

    /// This fails in a failed block, where `PREPARE TRANSACTION` would roll back without an error.
    /// Deferred triggers must run before the role changes.
    fn end(&self) -> String {
        let (id, left_ms) = (&self.branch.id, self.left_ms());
        let role = self.role.map(|role| format!("SET LOCAL ROLE \"{role}\"; ")).unwrap_or_default();
        format!(
            "BEGIN IF NOT EXISTS (SELECT FROM pg_cursors WHERE name = '{id}') THEN \
             RAISE 'Handfast: the transaction of this branch has ended, or never began'; END IF; \
             IF {left_ms} <= 0 THEN RAISE '{LATE}'; END IF; \
             SET CONSTRAINTS ALL IMMEDIATE; EXECUTE 'CLOSE \"{id}\"'; {role}END"
        )
    }

    fn left_ms(&self) -> String {
        format!("{} - date_part('epoch', clock_timestamp()) * 1000", self.deadline_ms)
    }
}

/// The advisory lock by which the node knows that a prepared transaction holds the mark.
pub(super) fn lock_key(branch: &BranchId) -> String {
    format!("hashtextextended('{branch}', 0)")
}

/// The statement that runs a block of PL/pgSQL.
fn run(block: &str) -> String {
    format!("DO '{}'", block.replace('\'', "''"))
}
