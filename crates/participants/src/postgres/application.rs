//! [Session branches](crate::session) in PostgreSQL: the node's side.

mod checks;
mod leased_script;
mod leasing;
mod procedures;
mod script;
mod votes;

use std::time::{Duration, Instant};

use handfast_core::{
    id::BranchId,
    vote::{
        Ack,
        Cause::{Passing, Request},
        Proof, Refusal, Vote,
    },
};
use tokio::time::timeout;
use tokio_postgres::Client;

use self::script::Script;
pub(super) use self::{
    procedures::{LastTry, Procedures},
    script::ServerFacts,
    votes::{Preparers, VoteQueue},
};
use super::{
    Postgres, errors::Fault, marker::rows, pool::Shared, role::FACTS_LAST, session::Session,
};
use crate::{
    Branch, Finding, Prepared, Preparer, SessionSql,
    refusal::{self, refusal},
    session::{
        HELD, SESSION_MAX, await_own_rollback, gate, not_prepared, nothing_prepared,
        report_working, unmarked, unusable,
    },
};

/// Follows the id in the `application_name` of a session's block. A node ends the blocks of its
/// predecessors by their names, and must leave these alone. Under a lease, the deadline follows.
pub(super) const NAME_END: &str = " session";

/// Most time that an abort waits for the application's transaction to go, in ms.
const BAR_WAIT_MS: u32 = 250;

/// Most roles that a finding names.
const NAMED_MAX: usize = 10;

/// What `pg_has_role` calls the right to `SET ROLE`.
const MAY_SET: &str = "CASE WHEN CAST(current_setting('server_version_num') AS int) >= 160000 \
                       THEN 'SET' ELSE 'MEMBER' END";

impl Postgres {
    /// See [`crate::Participant::session`].
    pub(super) async fn session_sql(
        &self,
        branch: &Branch,
        within: Duration,
    ) -> Result<SessionSql, Refusal> {
        let within = within.min(SESSION_MAX);
        let sql = async |session: &Session| session.script(branch, within).await;
        self.ask_anew(self.finish_timeout, sql).await
    }

    /// See [`crate::Participant::session_vote`].
    pub(super) async fn vote_of_session(&self, branch: &BranchId, within: Duration) -> Prepared {
        let vote = async |session: &Session| session.find_vote(branch).await;
        let asked = Instant::now();
        if let Ok(Some(proof)) = timeout(within / 2, self.find_yes_vote(branch)).await {
            return Prepared { vote: Vote::Yes(proof), rows: Vec::new() };
        }
        let left = within.saturating_sub(asked.elapsed());
        self.ask_anew(left, vote).await.unwrap_or_else(Prepared::lost)
    }

    /// See [`crate::Participant::abort_session`].
    pub(super) async fn bar(&self, branch: &BranchId, proof: &Proof) -> Ack {
        let look = format!("SELECT {}", connections_of(branch));
        // The abort itself meets an error of this look again, and reports it.
        let has_branch = async |session: &Session| {
            let answers = session.client().simple_query(&look).await;
            Ok(answers.is_ok_and(|answers| rows(&answers).next().is_some()))
        };
        if let Err(why) = await_own_rollback(|| self.ask(has_branch)).await {
            return Ack::Unknown(why.0);
        }
        self.finish(async |session: &Session| session.bar(branch, proof).await).await
    }

    /// Asks on a session of the pool, and on a new one if that is dead or at an old primary.
    async fn ask_anew<T>(
        &self,
        within: Duration,
        question: impl AsyncFnOnce(&Session) -> Result<T, Fault> + Copy,
    ) -> Result<T, Refusal> {
        let answer = async {
            loop {
                let lease = self.pool.finish().await?;
                match question(&lease.session).await {
                    Err(_) if lease.reused && lease.session.is_closed() => self.pool.forget_idle(),
                    Err(broken @ Fault::Broken(_)) => return Err(broken),
                    answer => {
                        self.pool.give_back(lease, None);
                        return answer;
                    }
                }
            }
        };
        let late = |_| refusal(refusal::TIMEOUT, Passing, format!("no answer within {within:?}"));
        timeout(within, answer).await.map_err(late)?.map_err(Fault::refusal)
    }
}

impl Session {
    async fn script(&self, branch: &Branch, within: Duration) -> Result<SessionSql, Fault> {
        let known = self.facts.lock().clone().filter(|it| it.read_at.elapsed() < FACTS_LAST);
        if known.is_none() && !self.takes_writes().await? {
            return Err(Fault::read_only());
        }
        let table = self.table.as_ref().map_err(|why| {
            // The next session looks for the table again.
            self.retire();
            let why = format!("a session branch needs the marker table, but {why}");
            Fault::ours(refusal::PERMISSION, Request, why)
        })?;
        self.note_start().await?;
        let role = self.shared.session_role.as_deref();
        let procedures = self.procedures.get_or_init(|| Procedures::new(table, role));
        let server = match known {
            Some(known) => known,
            None => {
                let read = ServerFacts::read(self, procedures).await?;
                self.facts.lock().insert(read).clone()
            }
        };
        Ok(Script { branch, table, role, procedures, server: &server, within }.sql())
    }

    async fn find_vote(&self, branch: &BranchId) -> Result<Prepared, Fault> {
        let Some(found) = self.find_prepared(branch).await? else { return Ok(nothing_prepared()) };
        if !found.is_session || self.table.is_err() {
            return Ok(unmarked());
        }
        if !found.can_finish {
            return Ok(not_prepared(format!(
                "it is prepared under the role {}, which Handfast's user may not take: grant it",
                found.owner
            )));
        }
        // The application's own wait for a standby may be switched off, cut short or under way.
        if self.ask_role().await?.is_synchronous {
            self.confirm().await?;
        }
        let proof = self.session_proof(&found.prepared_s);
        Ok(Prepared { vote: Vote::Yes(proof), rows: Vec::new() })
    }

    /// See [`crate::Participant::preparer`].
    pub(super) async fn preparer(&self, branch: &BranchId) -> Result<Preparer, Fault> {
        Ok(match self.find_prepared(branch).await? {
            None => Preparer::Gone,
            Some(found) if found.is_our_role && !found.is_session => Preparer::Node,
            Some(Found { owner, can_finish, .. }) => {
                Preparer::Other { who: format!("the role {owner}"), can_finish }
            }
        })
    }

    async fn find_prepared(&self, branch: &BranchId) -> Result<Option<Found>, Fault> {
        // The locks of a prepared transaction have no session; it also locks its own id.
        let look = format!(
            "SELECT owner, owner = current_user, pg_has_role(session_user, owner, {MAY_SET}), \
             date_part('epoch', prepared)::bigint, \
             EXISTS (SELECT FROM pg_locks WHERE pid IS NULL GROUP BY virtualtransaction \
             HAVING bool_or(transactionid = p.transaction) AND bool_or(locktype = 'advisory' \
             AND (classid::bigint << 32) | objid::bigint = {})) \
             FROM pg_prepared_xacts p WHERE gid = '{branch}' AND database = current_database()",
            checks::lock_key(&format!("'{branch}'"), "0")
        );
        let answers = self.client().simple_query(&look).await?;
        Ok(rows(&answers).next().map(|row| {
            let text = |at| row.get(at).unwrap_or_default();
            let (owner, prepared_s) = (text(0).into(), text(3).into());
            let [is_our_role, can_finish, is_session] = [1, 2, 4].map(|at| text(at) == "t");
            let is_session = is_session || branch.run.is_leased();
            Found { owner, is_our_role, can_finish, prepared_s, is_session }
        }))
    }

    /// Ends the application's connection, rolls back what it has prepared, and inserts the gate.
    async fn bar(&self, branch: &BranchId, proof: &Proof) -> Result<Ack, Fault> {
        if !self.end_connection(branch).await? {
            return Ok(HELD);
        }
        let was_prepared = self.end_as_owner("ROLLBACK", branch).await?;
        // Without a table or writes, no application can leave its mark either.
        if let Ok(table) = &self.table
            && self.takes_writes().await?
            && !self.insert_gate(table, branch).await?
        {
            return Ok(HELD);
        }
        match was_prepared {
            true => Ok(Ack::Finished),
            false => self.rolled_back(branch, proof).await,
        }
    }

    /// Ends the application's connection that works on the branch; false if it may not.
    async fn end_connection(&self, branch: &BranchId) -> Result<bool, Fault> {
        // The rights are asked first, to keep errors out of the server's log.
        let end = format!(
            "SELECT CASE WHEN pg_has_role(usesysid, 'USAGE') \
             OR pg_has_role('pg_signal_backend', 'USAGE') THEN pg_terminate_backend(pid) END {}",
            connections_of(branch)
        );
        match self.client().simple_query(&end).await.map_err(Fault::from) {
            // The application is a superuser.
            Err(fault) if fault.state() == "42501" => Ok(false),
            ended => Ok(rows(&ended?).all(|row| row.get(0).is_some())),
        }
    }

    /// False while the application's transaction holds the gate.
    async fn insert_gate(&self, table: &str, branch: &BranchId) -> Result<bool, Fault> {
        let bar = format!(
            "SET TRANSACTION ISOLATION LEVEL READ COMMITTED, READ WRITE; \
             SET LOCAL lock_timeout = {BAR_WAIT_MS}; \
             INSERT INTO {table} (branch, gid) VALUES ('{}', '') ON CONFLICT DO NOTHING",
            gate(branch)
        );
        match self.client().batch_execute(&bar).await.map_err(|error| self.unmarked(error)) {
            Err(fault) if fault.is(refusal::LOCK_TIMEOUT) => Ok(false),
            barred => barred.map(|()| true),
        }
    }
}

/// The end of a query for the connections of applications that work on the branch.
fn connections_of(branch: &BranchId) -> String {
    format!("FROM pg_stat_activity WHERE starts_with(application_name, '{branch}{NAME_END}')")
}

/// A transaction that is prepared under the id of a branch.
struct Found {
    owner: String,
    is_our_role: bool,
    can_finish: bool,
    /// When it was prepared, in seconds since 1970.
    prepared_s: String,
    /// Whether it has the lock that `begin` takes in one statement with the mark. The statements of
    /// a lease take none: their `prepare` fails unless their `begin` has run.
    is_session: bool,
}

/// Whether applications can prepare branches where the node can. Another finding tells of missing
/// marks.
pub(super) async fn check(
    client: &Client,
    shared: &Shared,
    found: &mut Vec<Finding>,
) -> Result<(), Fault> {
    let look = format!(
        "SELECT quote_ident(session_user), \
         has_table_privilege('pg_catalog.pg_locks', 'select'), \
         (SELECT rolsuper FROM pg_roles WHERE rolname = session_user), \
         pg_has_role('pg_signal_backend', 'USAGE'), \
         ARRAY(SELECT rolname::text FROM pg_roles WHERE pg_has_role(session_user, oid, {MAY_SET}) \
         AND NOT starts_with(rolname, 'pg_') AND rolname = coalesce($1::text, rolname) \
         ORDER BY 1 LIMIT {NAMED_MAX})"
    );
    let row = client.query_one(&look, &[&shared.session_role]).await?;
    let (user, roles): (String, Vec<String>) = (row.try_get(0)?, row.try_get(4)?);
    let (sees_locks, is_superuser): (bool, bool) = (row.try_get(1)?, row.try_get(2)?);
    if shared.marks.resolve(client, false).await?.is_err() {
        return Ok(());
    }
    match &shared.session_role {
        _ if !sees_locks => {
            let why = format!("user {user} may not see locks");
            found.push(unusable(&why, &format!("GRANT SELECT ON pg_locks TO {user}")));
        }
        Some(role) if roles.is_empty() => {
            let why = format!("the session_role {role} does not exist, or {user} may not take it");
            let cure = format!("CREATE ROLE \"{role}\"; GRANT \"{role}\" TO {user}");
            found.push(unusable(&why, &cure));
        }
        Some(role) if !row.try_get::<_, bool>(3)? => {
            let but = "but an abort cannot end their connections without pg_signal_backend";
            report_working(found, &format!("members of {role}, {but}"));
        }
        Some(role) => report_working(found, &format!("members of {role}")),
        None if is_superuser => report_working(found, "all roles"),
        None => report_working(found, &format!("roles such as {}", roles.join(", "))),
    }
    Ok(())
}
