//! [Leased sessions](crate::leasing) in PostgreSQL: the node's side.

use std::time::Duration;

use handfast_core::{
    id::BranchId,
    vote::{Cause::Request, Refusal},
};

use super::{NAME_END, ServerFacts, checks::DATABASE, leased_script};
use crate::{
    Asked, Pending, Prepared,
    leasing::{
        HOLD_LASTS, HOLD_WAIT, HeldDecisions, LeaseTerms, Leasing, MarksPlace, Names, OTHER_TABLE,
        OpenBranch, OpenBranches, Prevented, Row, Templates, not_leased,
    },
    marks::{self, PROVES_HOURS},
    postgres::{
        Postgres,
        errors::Fault,
        marker::{Evidence, rows},
        pool::{Lease, Pool},
        session::Session,
    },
    refusal, within,
};

const CLOCK_MS: &str = "CAST(date_part('epoch', clock_timestamp()) * 1000 AS bigint)";

/// A connection with the exclusive lock.
struct Held(std::sync::Arc<Pool>, Lease);

impl Leasing for Postgres {
    fn templates(&self, terms: LeaseTerms) -> Pending<'_, Result<Templates, Refusal>> {
        Box::pin(async move {
            let made = async |session: &Session| session.templates(&terms).await;
            self.ask_anew(self.finish_timeout, made).await?
        })
    }

    fn rows(&self, names: Vec<Names>) -> Asked<'_, Vec<(BranchId, Row)>> {
        Box::pin(self.ask(async move |session: &Session| session.leased_rows(&names).await))
    }

    fn open_branches(&self, _: Vec<Names>) -> Asked<'_, OpenBranches> {
        Box::pin(self.ask(async |session: &Session| session.open_branches().await))
    }

    fn committed(&self, branches: Vec<BranchId>) -> Asked<'_, Vec<BranchId>> {
        Box::pin(self.ask(async move |session: &Session| session.with_marks(&branches).await))
    }

    fn prevent_decision(&self, first: BranchId, marks: MarksPlace) -> Asked<'_, Prevented> {
        Box::pin(self.ask(async move |it: &Session| it.prevent_decision(&first, &marks).await))
    }

    fn doubt_marks(&self, marks: MarksPlace) -> Asked<'_, Option<String>> {
        Box::pin(self.ask(async move |session: &Session| session.doubt_marks(&marks).await))
    }

    fn end_open(&self, branch: BranchId) -> Asked<'_, ()> {
        Box::pin(self.ask(async move |it: &Session| it.end_connection(&branch).await.map(drop)))
    }

    fn hold_decisions(&self, lock: i64) -> Asked<'_, Box<dyn HeldDecisions>> {
        // An application that pauses just before its commit would keep every cut out.
        let end_paused = format!(
            "SELECT CASE WHEN pg_has_role(usesysid, 'USAGE') \
             OR pg_has_role('pg_signal_backend', 'USAGE') THEN pg_terminate_backend(pid) END \
             FROM pg_stat_activity WHERE state = 'idle in transaction' \
             AND state_change < clock_timestamp() - interval '{} ms' AND pid IN \
             (SELECT pid FROM pg_locks WHERE locktype = 'advisory' AND mode = 'ShareLock' \
             AND classid = {} AND objid = {} AND objsubid = 1)",
            HOLD_WAIT.as_millis(),
            lock >> 32,
            lock & 0xffff_ffff
        );
        let hold = format!(
            "BEGIN; SET LOCAL lock_timeout = {}; \
             SET LOCAL idle_in_transaction_session_timeout = {}; \
             SELECT pg_advisory_xact_lock({lock})",
            HOLD_WAIT.as_millis(),
            HOLD_LASTS.as_millis()
        );
        // The connections that finish branches must stay free for the commits that a cut waits for.
        let held = async move {
            let lease = self.pool.work().await?;
            // If it may not end them, the wait below fails.
            let _ = lease.session.client().batch_execute(&end_paused).await;
            lease.session.client().batch_execute(&hold).await?;
            Ok::<Box<dyn HeldDecisions>, Fault>(Box::new(Held(self.pool.clone(), lease)))
        };
        Box::pin(within(2 * HOLD_WAIT, async { held.await.map_err(Fault::message) }))
    }

    fn vote_of_kept(&self, branch: BranchId, within: Duration) -> Pending<'_, Prepared> {
        Box::pin(async move { self.vote_of_session(&branch, within).await })
    }
}

impl HeldDecisions for Held {
    fn release(self: Box<Self>) -> Pending<'static, bool> {
        let Self(pool, lease) = *self;
        Box::pin(async move {
            let has_held = lease.session.client().batch_execute("ROLLBACK").await.is_ok();
            if has_held {
                pool.give_back(lease, None);
            }
            has_held
        })
    }
}

impl Session {
    async fn templates(&self, terms: &LeaseTerms) -> Result<Result<Templates, Refusal>, Fault> {
        let role = self.ask_role().await?;
        if !self.note_role(role) {
            return Err(Fault::read_only());
        }
        if role.is_synchronous {
            // The application would not see that its wait for a standby was cancelled.
            return Ok(Err(not_leased("its server has synchronous standbys")));
        }
        if self.shared.session_role.is_some() {
            return Ok(Err(not_leased("it has a `session_role`, which only the node takes")));
        }
        let table = self.marker_table()?;
        self.note_start().await?;
        let procedures = leased_script::procedures(table, self.server.has_transaction_timeout);
        let server = ServerFacts::read(self, &procedures).await?;
        if !server.has_procedures {
            return Ok(Err(not_leased("the node may not create procedures there")));
        }
        if !server.has_public_settings {
            let why = "PUBLIC lacks SELECT on `pg_db_role_setting`, which shows a switch-over";
            return Ok(Err(not_leased(why)));
        }
        // Nobody could prove that a server which hides its identity has not decided.
        let lock = terms.lock.filter(|_| self.server.is_kin(&self.server.to_string()));
        let (id, gid) = terms.id_and_gid(&self.shared.marks.cluster);
        let (sql, decide, unguarded) =
            leased_script::statements((table, &id, &gid), (&procedures, &server), lock);
        let clock_ms = u64::try_from(server.clock_ms).unwrap_or(u64::MAX);
        let proof = self.session_proof(&((clock_ms + 500) / 1_000).to_string());
        Ok(Ok(Templates {
            id,
            sql,
            decide,
            quick_begin: Vec::new(),
            unguarded: Some(unguarded),
            proof,
            database: server.database,
            clock_ms,
        }))
    }

    fn marker_table(&self) -> Result<&str, Fault> {
        self.table.as_deref().map_err(|why| {
            // The next session looks for the table again.
            self.retire();
            Fault::ours(refusal::PERMISSION, Request, why.clone())
        })
    }

    async fn leased_rows(&self, names: &[Names]) -> Result<Vec<(BranchId, Row)>, Fault> {
        let (table, cluster) = (self.marker_table()?, &self.shared.marks.cluster);
        let bounds = names.iter().map(|names| {
            let (from, before) = names.bounds(cluster);
            format!("('{from}', '{before}')")
        });
        // `OFFSET` keeps the planner from reading the whole table for all ranges at once. A
        // collation may ignore `_`, and so put the rows of other starts of the node in between.
        let look = format!(
            "SELECT branch FROM (VALUES {}) AS names (low, high), \
             LATERAL (SELECT branch FROM {table} WHERE branch >= low AND branch < high OFFSET 0) \
             AS found",
            Vec::from_iter(bounds).join(", ")
        );
        let answers = self.client().simple_query(&look).await?;
        let found = rows(&answers).filter_map(|row| Row::of(row.get(0)?));
        Ok(found.filter(|(id, _)| id.cluster == *cluster).collect())
    }

    async fn open_branches(&self) -> Result<OpenBranches, Fault> {
        let look = format!(
            "SELECT {CLOCK_MS}; SELECT application_name, pid FROM pg_stat_activity \
             WHERE starts_with(application_name, '{}{}_') AND datname = current_database()",
            BranchId::PREFIX,
            self.shared.marks.cluster
        );
        let answers = self.client().simple_query(&look).await?;
        let mut rows = rows(&answers);
        let clock_ms = rows.next().and_then(|row| row.get(0)?.parse().ok()).unwrap_or_default();
        let all = rows.filter_map(|row| {
            let (id, deadline_ms) = row.get(0)?.split_once(NAME_END)?;
            let (id, deadline_ms) = (BranchId::parse(id)?, deadline_ms.trim().parse().ok()?);
            Some(OpenBranch { id, deadline_ms, connection: row.get(1)?.parse().ok()? })
        });
        Ok(OpenBranches { clock_ms, all: all.collect() })
    }

    async fn with_marks(&self, branches: &[BranchId]) -> Result<Vec<BranchId>, Fault> {
        let table = self.marker_table()?;
        let prepare = async || {
            let text = format!(
                "SELECT branch, current_setting('synchronous_standby_names') <> '' \
                 FROM unnest($1::text[]) AS wanted, \
                 LATERAL (SELECT branch FROM {table} WHERE branch = wanted OFFSET 0) AS found"
            );
            self.client().prepare(&text).await
        };
        let query = self.commit_query.get_or_try_init(prepare).await?;
        let names: Vec<String> = branches.iter().map(ToString::to_string).collect();
        let (mut found, mut is_synchronous) = (Vec::new(), false);
        for row in self.client().query(query, &[&names]).await? {
            found.extend(BranchId::parse(row.try_get(0)?));
            is_synchronous |= row.try_get::<_, bool>(1)?;
        }
        // The application's own wait for a standby may be switched off or cut short.
        if is_synchronous {
            self.confirm().await?;
        }
        Ok(found)
    }

    async fn prevent_decision(
        &self,
        first: &BranchId,
        place: &MarksPlace,
    ) -> Result<Prevented, Fault> {
        if self.find_prepared(first).await?.is_some() {
            return Ok(Prevented::Yes);
        }
        if let Some(why) = self.doubt_marks(place).await? {
            return Ok(Prevented::Unprovable(why));
        }
        if !self.takes_writes().await? {
            return Err(Fault::read_only());
        }
        self.end_connection(first).await?;
        let is_barred = self.insert_gate(self.marker_table()?, first).await?;
        self.confirm_warned().await?;
        Ok(if is_barred { Prevented::Yes } else { Prevented::NotYet })
    }

    async fn doubt_marks(&self, place: &MarksPlace) -> Result<Option<String>, Fault> {
        let proof = &place.proof;
        let Some(Evidence::Mark { server, began_s, table: used, .. }) = Evidence::read(proof)
        else {
            return Ok(Some(format!("no proof of ours: {:?}", proof.0)));
        };
        let (table, birth) = (self.marker_table()?, marks::birth(&self.shared.marks.cluster));
        let look = format!(
            "SELECT {CLOCK_MS} / 1000, min(date_part('epoch', at)::bigint), {DATABASE} \
             FROM {table} WHERE branch = '{birth}'"
        );
        let times = self.client().simple_query(&look).await?;
        let time_s = |at| rows(&times).next().and_then(|row| row.get(at)?.parse().ok());
        let [now_s, born_s] = [0, 1].map(|at| time_s(at).unwrap_or(i64::MAX));
        let hours = now_s.saturating_sub(began_s) / 3600;
        let database = rows(&times).next().and_then(|row| row.get(2)).unwrap_or_default();
        Ok(if !self.server.is_kin(server) {
            Some(format!("it ran on the server {server}, and this one is {}", self.server))
        } else if let Some(why) = place.doubt_database(database) {
            Some(why)
        } else if !self.uses(used) || born_s > began_s {
            Some(OTHER_TABLE.into())
        } else {
            (hours >= PROVES_HOURS)
                .then(|| format!("it began {hours} h ago, so its mark may have been removed"))
        })
    }
}
