//! The second phase, and how it is proved what became of a branch.
//!
//! "No such prepared transaction" is never taken as an answer: it may be committed, rolled back by
//! someone else, not yet prepared, or on another server. Its mark tells which; without marks, the
//! transaction id taken before the prepare.

use std::{
    collections::HashSet,
    time::{Duration, Instant},
};

use futures_util::future::{join, join3};
use handfast_core::{
    id::BranchId,
    vote::{Ack, Proof},
};
use tokio::time::timeout;

use super::{
    Postgres,
    errors::Fault,
    marker::{Evidence, OF_SESSION, rows},
    session::Session,
};
use crate::{
    InDoubt, Mark,
    marks::{self, KEPT_HOURS, PROVES_HOURS},
    refusal::bounded,
};

/// Most time to wait for a backend that was told to go.
const EVICT_TIMEOUT: Duration = Duration::from_secs(5);
/// Wait between two looks at whether it is gone.
const EVICT_PAUSE: Duration = Duration::from_millis(5);

/// What is proved about a branch that is not found prepared.
enum Fate {
    Committed,
    RolledBack,
    /// Its transaction is still running or prepared.
    Open,
    /// Nothing of it is in this data, which may be older than the branch; says why.
    Absent(String),
    /// Nothing can be proved; says why.
    Unprovable(String),
}

impl Postgres {
    /// Frees the locks of a branch that ran out of time; an abort would do the same.
    pub(super) fn evict_later(&self, branch: &BranchId) {
        let (pool, branch, limit) = (self.pool.clone(), branch.clone(), self.finish_timeout);
        self.pool.background.spawn(timeout(limit, async move {
            if let Ok(lease) = pool.finish().await
                && lease.session.evict(&branch, false).await.is_ok()
            {
                pool.give_back(lease, None);
            }
        }));
    }
}

impl Session {
    /// Commits a prepared branch, or finds out what became of it.
    pub(super) async fn commit_prepared(
        &self,
        branch: &BranchId,
        proof: &Proof,
    ) -> Result<Ack, Fault> {
        // The other paths are boxed: every commit's future would carry and copy their state.
        let was_prepared = match proof.0.starts_with(OF_SESSION) {
            true => Box::pin(self.commit_session(branch)).await?,
            false => self.end_prepared("COMMIT", branch).await?,
        };
        if !was_prepared {
            return Box::pin(self.committed(branch, proof, false)).await;
        }
        self.confirm_warned().await?;
        self.note_commit(branch, proof);
        Ok(Ack::Finished)
    }

    /// Whether a branch that ought to be committed is. It was prepared, or only `held`.
    pub(super) async fn committed(
        &self,
        branch: &BranchId,
        proof: &Proof,
        held: bool,
    ) -> Result<Ack, Fault> {
        Ok(match self.fate(branch, proof, held).await? {
            Fate::Committed => {
                // The session that committed it may not have waited until it was durable.
                self.confirm().await?;
                Ack::Finished
            }
            Fate::RolledBack => Ack::Heuristic(
                "its transaction was rolled back by someone else, or with its session".into(),
            ),
            Fate::Open => Ack::Unknown("its transaction is still open".into()),
            Fate::Absent(why) | Fate::Unprovable(why) => Ack::Broken(why),
        })
    }

    /// Rolls back a branch that no task of this process works on or holds.
    pub(super) async fn abort_prepared(
        &self,
        branch: &BranchId,
        proof: &Proof,
    ) -> Result<Ack, Fault> {
        if self.end_prepared("ROLLBACK", branch).await? {
            return Ok(Ack::Finished);
        }
        // A session of ours, maybe of a process that died, could still be about to prepare it.
        // Its block shows the branch's name from BEGIN until the prepared branch can be seen.
        if !self.evict(branch, false).await? {
            return Ok(Ack::Unknown("the backend that works on it does not go away".into()));
        }
        if self.end_prepared("ROLLBACK", branch).await? || proof.0.is_empty() {
            return Ok(Ack::Finished);
        }
        self.rolled_back(branch, proof).await
    }

    /// Whether a branch that ought to be rolled back is.
    pub(super) async fn rolled_back(&self, branch: &BranchId, proof: &Proof) -> Result<Ack, Fault> {
        Ok(match self.fate(branch, proof, false).await? {
            Fate::RolledBack | Fate::Absent(_) => Ack::Finished,
            Fate::Committed => {
                Ack::Heuristic("its transaction was committed by someone else".into())
            }
            Fate::Open => Ack::Unknown("its transaction is still open".into()),
            // It never voted.
            Fate::Unprovable(_) if proof.0.is_empty() => Ack::Finished,
            Fate::Unprovable(why) => Ack::Broken(why),
        })
    }

    /// Commits or rolls back; false if there is no such prepared transaction.
    pub(super) async fn end_prepared(&self, verb: &str, branch: &BranchId) -> Result<bool, Fault> {
        match self.end_as_is(verb, branch).await {
            Err(fault) if fault.state() == "42501" => {
                Box::pin(self.end_as_owner(verb, branch)).await
            }
            ended => ended,
        }
    }

    /// The same under the role that prepared it: no other may, not even a member of that role.
    pub(super) async fn end_as_owner(&self, verb: &str, branch: &BranchId) -> Result<bool, Fault> {
        let take = format!(
            "SELECT set_config('role', owner, false) FROM pg_prepared_xacts WHERE gid = '{branch}'"
        );
        if rows(&self.client().simple_query(&take).await?).next().is_none() {
            return Ok(false);
        }
        let (ended, reset) =
            join(self.end_as_is(verb, branch), self.batch(Some("RESET ROLE"))).await;
        if reset.is_err() {
            self.retire();
        }
        ended
    }

    /// Commits in one round trip if all sessions so far were prepared under one role.
    async fn commit_session(&self, branch: &BranchId) -> Result<bool, Fault> {
        let take = self.shared.preparers.lock().only().map(|role| format!("SET ROLE {role}"));
        if let Some(take) = take {
            let (take, reset) = (self.batch(Some(&take)), self.batch(Some("RESET ROLE")));
            let (_, ended, reset) = join3(take, self.end_as_is("COMMIT", branch), reset).await;
            if reset.is_err() {
                self.retire();
            }
            if !matches!(&ended, Err(fault) if fault.state() == "42501") {
                return ended;
            }
        }
        self.end_as_owner("COMMIT", branch).await
    }

    async fn end_as_is(&self, verb: &str, branch: &BranchId) -> Result<bool, Fault> {
        let done = self.client().batch_execute(&format!("{verb} PREPARED '{branch}'")).await;
        match done.map_err(Fault::from) {
            Ok(()) => Ok(true),
            Err(fault) if fault.state() == "42704" => Ok(false),
            Err(fault) => Err(fault),
        }
    }

    /// Ends every backend that works on the branch; true once all are gone. One that has committed
    /// and waits for a synchronous standby can be left to that.
    pub(super) async fn evict(&self, branch: &BranchId, leave: bool) -> Result<bool, Fault> {
        const EVICT: &str = "SELECT count(CASE WHEN $2 AND wait_event = 'SyncRep' THEN true \
                             ELSE pg_terminate_backend(pid) END) FROM pg_stat_activity \
                             WHERE application_name = $1 AND pid <> pg_backend_pid()";
        let (name, start) = (branch.to_string(), Instant::now());
        while start.elapsed() < EVICT_TIMEOUT {
            let left: i64 = self.client().query_one_scalar(EVICT, &[&name, &leave]).await?;
            if left == 0 {
                return Ok(true);
            }
            tokio::time::sleep(EVICT_PAUSE).await;
        }
        Ok(false)
    }

    async fn fate(&self, branch: &BranchId, proof: &Proof, held: bool) -> Result<Fate, Fault> {
        const OPEN: &str = "SELECT EXISTS (SELECT FROM pg_prepared_xacts WHERE gid = $1)";
        // In this order: a branch that is committed in between must not be missed by both.
        if self.client().query_one_scalar(OPEN, &[&branch.to_string()]).await? {
            return Ok(Fate::Open);
        }
        let evidence = Evidence::read(proof);
        let (witness, began_s) = match &evidence {
            Some(Evidence::Mark { witness, began_s, .. }) => (*witness, *began_s),
            _ => ("", i64::MAX),
        };
        let restarted = self.server.started_after(began_s);
        let (mut witnessed, mut now_s, mut born_s) = (false, 0_i64, None);
        if let Ok(table) = &self.table {
            let look = format!(
                "SELECT EXISTS (SELECT FROM {table} WHERE branch = $1), \
                 ($2 = '' OR EXISTS (SELECT FROM {table} WHERE branch = $2)) \
                 AND ($3::text IS NULL OR EXISTS (SELECT FROM {table} WHERE branch = $3)), \
                 extract(epoch FROM now())::bigint, \
                 (SELECT min(date_part('epoch', at)::bigint) FROM {table} WHERE branch = $4)"
            );
            let earlier = self.shared.marks.earlier(&self.server).filter(|_| restarted);
            let (name, birth) = (branch.to_string(), marks::birth(&self.shared.marks.cluster));
            let row = self.client().query_one(&look, &[&name, &witness, &earlier, &birth]).await?;
            if row.try_get(0)? {
                return Ok(Fate::Committed);
            }
            (witnessed, now_s, born_s) = (row.try_get(1)?, row.try_get(2)?, row.try_get(3)?);
        }
        let (server, table) = match evidence {
            None => return Ok(Fate::Unprovable(format!("no proof of ours: {:?}", proof.0))),
            Some(Evidence::Xid { server, xid }) => return self.fate_by_xid(server, xid).await,
            Some(Evidence::Mark { server, table, .. }) => (server, table),
        };
        let fate = self.fate_unmarked(server, now_s.saturating_sub(began_s) / 3600, witnessed);
        // A witness that is there is older than the branch, and so is its table.
        let is_older = !witness.is_empty() || was_there(born_s, began_s);
        let other = table.filter(|_| !self.uses(table));
        let other = other.or((!is_older).then_some("another table"));
        Ok(match (fate, other) {
            (Fate::RolledBack | Fate::Absent(_), Some(other)) => Fate::Absent(format!(
                "its mark is not there, but may be in {other}, which was the marker table when the \
                 branch ran: see the setting `marker_table` and the search path of our user; look \
                 there, or at its rows"
            )),
            // A crash ends a held branch, and never a prepared one.
            (Fate::RolledBack, None) if restarted && (!held || witness.is_empty()) => Fate::Absent(
                "nothing of it is there since the server was started anew: it was rolled back by \
                 someone else, or the server was restored from older data"
                    .into(),
            ),
            (fate, _) => fate,
        })
    }

    /// Whether this is our marker table, as far as a proof tells.
    pub(super) fn uses(&self, table: Option<&str>) -> bool {
        table.is_none_or(|table| self.table.as_deref() == Ok(table))
    }

    /// What is known of a branch whose mark is not there, and which began so many hours ago.
    fn fate_unmarked(&self, server: &str, hours: i64, witnessed: bool) -> Fate {
        let here = &self.server;
        if let Err(why) = &self.table {
            return Fate::Unprovable(format!("its mark cannot be looked for: {why}"));
        }
        if hours >= PROVES_HOURS {
            return Fate::Unprovable(format!(
                "its mark is not there, but it began {hours} h ago and marks are kept for \
                 {KEPT_HOURS} h; look at its rows to see whether it was committed"
            ));
        }
        if !here.is_kin(server) {
            return Fate::Unprovable(format!(
                "its mark is not there, but it ran on the server {server}; this one is {here}: \
                 another one, or hidden from our user (pg_control_system)"
            ));
        }
        if !here.is(server) {
            return Fate::Absent(format!(
                "nothing of it is there, but it ran before a fail-over or restore (on {server}; \
                 this server is {here}), which may have lost it"
            ));
        }
        if !witnessed {
            return Fate::Absent(
                "nothing of it is there, but neither is what was committed before it: the server \
                 was restored from older data"
                    .into(),
            );
        }
        Fate::RolledBack
    }

    /// The status of a transaction id, where there are no marks. It misleads after a crash, a
    /// restore or a fail-over, when transaction ids are given again.
    async fn fate_by_xid(&self, server: &str, xid: &str) -> Result<Fate, Fault> {
        let here = &self.server;
        if !here.is(server) {
            return Ok(Fate::Unprovable(format!(
                "it ran on the server {server}; this one is {here}: another one, restored, failed \
                 over, or hidden from our user (pg_control_system)"
            )));
        }
        const STATUS: &str = "SELECT pg_xact_status($1::text::xid8)";
        let status = self.client().query_one_scalar(STATUS, &[&xid]).await.map_err(Fault::from);
        let status: Option<String> = match status {
            // "transaction ID ... is in the future".
            Err(fault) if fault.state() == "22023" => {
                return Ok(Fate::Unprovable(fault.message()));
            }
            status => status?,
        };
        Ok(match status.as_deref() {
            Some("in progress") => Fate::Open,
            Some("committed") => Fate::Committed,
            Some("aborted") => Fate::RolledBack,
            _ => Fate::Unprovable(format!("the server no longer knows the transaction {xid}")),
        })
    }

    /// Whether these branches left their marks.
    pub(super) async fn marks_there(
        &self,
        branches: &[(BranchId, Proof)],
    ) -> Result<Vec<Mark>, Fault> {
        let Ok(table) = &self.table else { return Ok(vec![Mark::Unknown; branches.len()]) };
        // One that is prepared again, since a fail-over lost its commit, is neither there nor lost.
        const OPEN: &str = "SELECT gid FROM pg_prepared_xacts WHERE gid = ANY ($1)";
        let look = format!(
            "SELECT branch, extract(epoch FROM now())::bigint FROM {table} WHERE branch = ANY ($1) \
             UNION ALL SELECT '', extract(epoch FROM now())::bigint"
        );
        let born =
            format!("SELECT min(date_part('epoch', at)::bigint) FROM {table} WHERE branch = $1");
        let birth = marks::birth(&self.shared.marks.cluster);
        let born_s = self.client().query_one_scalar(&born, &[&birth]).await?;
        let names: Vec<String> = branches.iter().map(|(branch, _)| branch.to_string()).collect();
        let (mut open, mut marked, mut now_s) = (HashSet::new(), HashSet::new(), 0);
        for row in self.client().query(OPEN, &[&names]).await? {
            open.insert(row.try_get::<_, String>(0)?);
        }
        for row in self.client().query(&look, &[&names]).await? {
            marked.insert(row.try_get::<_, String>(0)?);
            now_s = row.try_get(1)?;
        }
        let told =
            names.iter().zip(branches).map(|(name, (_, proof))| match Evidence::read(proof) {
                _ if marked.contains(name) => Mark::Present,
                Some(Evidence::Mark { began_s, table, .. })
                    if !open.contains(name)
                        && self.uses(table)
                        && was_there(born_s, began_s)
                        && (now_s - began_s) / 3600 < PROVES_HOURS =>
                {
                    Mark::Missing
                }
                _ => Mark::Unknown,
            });
        Ok(told.collect())
    }

    /// The branches of our cluster that committed under a gid, or under one of the prefixes and a
    /// number, each with its gid.
    pub(super) async fn marks_of(
        &self,
        gid: &str,
        prefixes: &[String],
    ) -> Result<Vec<(BranchId, String)>, Fault> {
        let Ok(table) = &self.table else { return Ok(Vec::new()) };
        let mut look = format!("SELECT branch, gid FROM {table} WHERE gid = $1");
        let mut values: Vec<&(dyn tokio_postgres::types::ToSql + Sync)> = vec![&gid];
        for prefix in prefixes {
            values.push(prefix);
            let at = values.len();
            // An index of any collation serves the range. Without an index, `strpos` is quicker.
            look += &format!(
                " OR strpos(gid, ${at}) = 1 AND gid BETWEEN ${at} || '0' AND ${at} || '9999'"
            );
        }
        let mut found = Vec::new();
        for row in self.client().query(&look, &values).await? {
            let branch = BranchId::parse(row.try_get(0)?);
            let branch = branch.filter(|branch| branch.cluster == self.shared.marks.cluster);
            found.extend(branch.zip(row.try_get(1)?));
        }
        Ok(found)
    }

    /// The marks of our cluster from a time on, each with its gid.
    pub(super) async fn marks_since(
        &self,
        since_ms: u64,
        limit: usize,
    ) -> Result<Vec<(BranchId, String)>, Fault> {
        let Ok(table) = &self.table else { return Ok(Vec::new()) };
        let look = format!(
            "SELECT branch, gid FROM {table} WHERE at >= to_timestamp({}) \
             AND strpos(branch, $1) = 1 AND gid <> '' ORDER BY at LIMIT {limit}",
            since_ms / 1_000
        );
        let ours = format!("{}{}_", BranchId::PREFIX, self.shared.marks.cluster);
        let mut found = Vec::new();
        for row in self.client().query(&look, &[&ours]).await? {
            found.extend(BranchId::parse(row.try_get(0)?).zip(row.try_get(1)?));
        }
        Ok(found)
    }

    /// The prepared branches of all clusters in this database.
    pub(super) async fn all_prepared(&self) -> Result<Vec<BranchId>, Fault> {
        const LIST: &str = "SELECT gid FROM pg_prepared_xacts WHERE database = current_database()";
        let mut found = Vec::new();
        for row in self.client().query(LIST, &[]).await? {
            found.extend(BranchId::parse(row.try_get(0)?));
        }
        Ok(found)
    }

    /// The prepared transactions of this database.
    pub(super) async fn in_doubt(&self) -> Result<InDoubt, Fault> {
        const LIST: &str = "SELECT gid, \
             (extract(epoch FROM clock_timestamp() - prepared) * 1000)::bigint \
             FROM pg_prepared_xacts WHERE database = current_database() ORDER BY prepared";
        let (server, later) = (Some(self.server.instance()), self.later_start().await?);
        let read_only = !self.refresh_role().await?;
        let mut list = InDoubt { server, later, read_only, ..InDoubt::default() };
        for row in self.client().query(LIST, &[]).await? {
            let (gid, age_ms): (&str, i64) = (row.try_get(0)?, row.try_get(1)?);
            list.add(&self.shared.marks.cluster, BranchId::parse(gid), u64::try_from(age_ms).ok());
        }
        Ok(list)
    }
}

/// Whether a marker table that was born then was in use when a branch began.
fn was_there(born_s: Option<i64>, began_s: i64) -> bool {
    born_s.is_some_and(|born_s| born_s <= began_s)
}

/// The answer when a command of the second phase failed. No failure says what became of the
/// branch; a few say that trying again does not help by itself.
pub(super) fn not_finished(fault: Fault) -> Ack {
    match fault.state() {
        // Not the role that prepared it; not the database in which it was prepared.
        "42501" | "0A000" => Ack::Broken(bounded(fault.message())),
        _ => Ack::Unknown(bounded(fault.message())),
    }
}
