//! [Leased sessions](crate::leasing) in MariaDB and MySQL: the node's side.

use std::{collections::HashSet, time::Duration};

use handfast_core::{
    id::{BranchId, RunId},
    vote::{Proof, Refusal},
};

use super::{
    CLOCK_MS, KILL_DENIED, ServerFacts, insert_gate, is_prepared,
    script::{Script, read_gate},
};
use crate::{
    Asked, Pending, Prepared,
    leasing::{
        DEADLINE, HOLD_LASTS, HOLD_WAIT, HeldDecisions, LeaseTerms, Leasing, MarksPlace, Names,
        OTHER_TABLE, OpenBranch, OpenBranches, Prevented, Row, Templates, not_leased,
    },
    mysql::{
        Mysql, errors,
        marker::{Form, NO_GID, batch, batch_at},
        proof::{Missing, Origin},
        sessions::{Session, Stopped},
        waits::pair,
        xa,
    },
    refusal::{self, refusal},
    session::GATE_END,
    within,
};

const PLACEHOLDER_SIGNS: [char; 5] = ['%', '?', ':', '{', '\\'];

/// A connection with the exclusive lock.
struct Held(Session);

impl Leasing for Mysql {
    fn templates(&self, terms: LeaseTerms) -> Pending<'_, Result<Templates, Refusal>> {
        Box::pin(async move { self.leased_templates(&terms).await })
    }

    fn rows(&self, names: Vec<Names>) -> Asked<'_, Vec<(BranchId, Row)>> {
        Box::pin(self.ask(async move |session: &mut Session| {
            let found = self.marker.select(session, &self.among(&names)).await?;
            let found: Vec<_> = found.iter().flatten().filter_map(|name| Row::of(name)).collect();
            if !found.is_empty() {
                self.await_earlier_commits(session).await?;
            }
            Ok(found)
        }))
    }

    fn open_branches(&self, names: Vec<Names>) -> Asked<'_, OpenBranches> {
        Box::pin(self.ask(async move |it: &mut Session| self.uncommitted(it, &names).await))
    }

    fn committed(&self, branches: Vec<BranchId>) -> Asked<'_, Vec<BranchId>> {
        branches.iter().for_each(|branch| self.working.remove(branch));
        Box::pin(self.ask(async move |session: &mut Session| {
            let names: Vec<_> = branches.iter().map(|branch| format!("'{branch}'")).collect();
            let which = format!("branch IN ({})", names.join(","));
            let found = self.marker.select(session, &which).await?;
            Ok(found.iter().flatten().filter_map(|name| BranchId::parse(name)).collect())
        }))
    }

    fn prevent_decision(&self, first: BranchId, marks: MarksPlace) -> Asked<'_, Prevented> {
        Box::pin(self.ask(async move |it: &mut Session| self.prevent(it, &first, &marks).await))
    }

    fn doubt_marks(&self, marks: MarksPlace) -> Asked<'_, Option<String>> {
        Box::pin(self.ask(async move |it: &mut Session| self.doubt_in(it, &marks).await))
    }

    fn end_open(&self, branch: BranchId) -> Asked<'_, ()> {
        Box::pin(self.ask(async move |session: &mut Session| {
            match is_prepared(session, &branch).await? {
                true => Ok(()),
                false => end_connection(session, &branch).await,
            }
        }))
    }

    fn hold_decisions(&self, lock: i64) -> Asked<'_, Box<dyn HeldDecisions>> {
        // At this level, a row that somebody has deleted cannot be inserted either.
        let hold = format!(
            "SET innodb_lock_wait_timeout = {}, wait_timeout = {}; \
             SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; START TRANSACTION; \
             SELECT 1 FROM {} WHERE branch = '{}' FOR UPDATE",
            HOLD_WAIT.as_secs(),
            HOLD_LASTS.as_secs(),
            self.marker.name,
            lock_row(lock)
        );
        // The connections that finish branches must stay free for the commits that a cut waits for.
        Box::pin(within(2 * HOLD_WAIT, async move {
            let mut session = self.sessions.work().await.map_err(|why| why.message)?;
            session.worked = true;
            session.batch(&hold).await.map_err(|stopped| errors::in_words(&stopped.error))?;
            Ok(Box::new(Held(session)) as Box<dyn HeldDecisions>)
        }))
    }

    fn vote_of_kept(&self, branch: BranchId, within: Duration) -> Pending<'_, Prepared> {
        Box::pin(async move { self.vote_of_session(&branch, within, true).await })
    }

    fn note_open(&self, branch: &BranchId, within: Duration) {
        self.working.add(branch, within);
    }
}

impl HeldDecisions for Held {
    fn release(self: Box<Self>) -> Pending<'static, bool> {
        let Self(mut session) = *self;
        Box::pin(async move {
            let end = "ROLLBACK AND NO CHAIN NO RELEASE; SET wait_timeout = DEFAULT";
            let has_held = session.batch(end).await.is_ok();
            if has_held {
                session.give_back();
            }
            has_held
        })
    }
}

impl Mysql {
    async fn leased_templates(&self, terms: &LeaseTerms) -> Result<Templates, Refusal> {
        let ServerFacts { server, identity, place, clock_ms } = self.facts().await?;
        if self.marker.form() != Form::Gid {
            return Err(not_leased("its marker table has no column `gid`"));
        }
        // Nobody could prove that a server which hides its identity has not decided. And `decide`
        // names the database, in which a driver or a client must find no placeholder.
        let can_decide = !identity.name.is_empty() && !self.marker.name.contains(PLACEHOLDER_SIGNS);
        let lock = terms.lock.filter(|_| can_decide).map(lock_row);
        if let Some(lock) = &lock {
            let made = self.ask(async |session: &mut Session| self.make_row(session, lock).await);
            let passing = handfast_core::vote::Cause::Passing;
            made.await.map_err(|why| refusal(refusal::SQL_ERROR, passing, why.0))?;
        }
        let (id, gid) = terms.id_and_gid(&self.marker.cluster);
        let (marker, deadline_ms) = (&*self.marker, format!("({clock_ms} + {DEADLINE})"));
        let script =
            Script { id: &id, gid: Some(&gid), marker, server, place: &place, deadline_ms };
        let (sql, decide) = script.leased_sql(lock.as_deref());
        let quick_begin = script.quick_begin();
        let origin = Origin {
            began_s: i64::try_from(clock_ms / 1_000).unwrap_or(i64::MAX),
            server: Some(identity.as_ref().clone()),
            witness: None,
            table: Some(self.marker.table.clone()),
        };
        Ok(Templates {
            id,
            sql,
            decide,
            quick_begin,
            unguarded: None,
            proof: origin.proof(),
            database: marker.name.clone(),
            clock_ms,
        })
    }

    /// It looks first, because an insert would wait while a cut has the row.
    async fn make_row(&self, session: &mut Session, name: &str) -> Result<(), Stopped> {
        let found = self.marker.select(session, &format!("branch = '{name}'")).await?;
        if found.is_none_or(|rows| rows.is_empty()) {
            let table = &self.marker.name;
            batch(session, &format!("INSERT IGNORE INTO {table} (branch) VALUES ('{name}')"))
                .await?;
        }
        Ok(())
    }

    /// The condition for the rows of these names.
    fn among(&self, names: &[Names]) -> String {
        let each = names.iter().map(|names| {
            let (from, before) = names.bounds(&self.marker.cluster);
            format!("branch >= '{from}' AND branch < '{before}'")
        });
        format!("({})", Vec::from_iter(each.chain(["FALSE".into()])).join(" OR "))
    }

    /// Without a binary log, InnoDB shows a commit before it is on disk. A later one flushes it.
    async fn await_earlier_commits(&self, session: &mut Session) -> Result<(), Stopped> {
        if !session.takes_writes().await? {
            return Ok(());
        }
        let table = &self.marker.name;
        let name = format!("'confirm_{}_{}'", self.marker.cluster, session.id());
        let write = format!(
            "START TRANSACTION; INSERT INTO {table} (branch) VALUES ({name}); \
             DELETE FROM {table} WHERE branch = {name}; COMMIT AND NO CHAIN NO RELEASE"
        );
        batch(session, &write).await.map(drop)
    }

    async fn uncommitted(
        &self,
        session: &mut Session,
        names: &[Names],
    ) -> Result<OpenBranches, Stopped> {
        let clock = session.batch(&format!("SELECT {CLOCK_MS}")).await?;
        let which = format!("{} AND LEFT(gid, 1) = '{NO_GID}'", self.among(names));
        let look = format!("SELECT branch, gid FROM {} WHERE {which}", self.marker.name);
        let begun = batch_at(session, "READ UNCOMMITTED", &look).await?;
        let committed = self.marker.select(session, &which).await?;
        let committed: HashSet<String> = committed.into_iter().flatten().collect();
        let begun = begun.iter().flatten().filter_map(pair::<String, String>);
        let open = begun.filter(|(name, _)| !committed.contains(name));
        let all = open.filter_map(|(name, gid)| {
            let id = BranchId::parse(name.strip_suffix(GATE_END)?)?;
            let (deadline_ms, connection) = read_gate(&gid)?;
            Some(OpenBranch { id, deadline_ms, connection })
        });
        Ok(OpenBranches { clock_ms: xa::cell(&clock, 0).unwrap_or_default(), all: all.collect() })
    }

    async fn prevent(
        &self,
        session: &mut Session,
        first: &BranchId,
        marks: &MarksPlace,
    ) -> Result<Prevented, Stopped> {
        if is_prepared(session, first).await? {
            return Ok(Prevented::Yes);
        }
        if let Some(why) = self.doubt_in(session, marks).await? {
            return Ok(Prevented::Unprovable(why));
        }
        if !session.takes_writes().await? {
            return Ok(Prevented::NotYet);
        }
        end_connection(session, first).await?;
        match insert_gate(session, &self.marker, first).await {
            Err(stopped) if errors::number(&stopped.error) == errors::LOCK_TIMEOUT => {
                Ok(Prevented::NotYet)
            }
            inserted => inserted.map(|()| Prevented::Yes),
        }
    }

    async fn doubt_in(
        &self,
        session: &mut Session,
        marks: &MarksPlace,
    ) -> Result<Option<String>, Stopped> {
        // The look for any mark tells the times of the table.
        let run = RunId { epoch: 0, number: 0 };
        let any = BranchId { cluster: self.marker.cluster.clone(), run, index: 0 };
        let table = self.marker.present(session, [&any].into_iter()).await?;
        let doubt = self.doubt(session, &marks.proof, table.map(|(_, times)| times));
        Ok(doubt.or_else(|| marks.doubt_database(&self.marker.name)))
    }

    /// Why a mark that is missing here may be elsewhere.
    fn doubt(&self, session: &Session, proof: &Proof, times: Option<Missing>) -> Option<String> {
        let here = &session.identity;
        let Some(Missing { now_s, born_s, .. }) = times else {
            return Some("the marker table does not exist".into());
        };
        match Origin::parse(proof) {
            Some(origin) if origin.is_expired(now_s) => {
                Some("it began so long ago that its mark may have been removed".into())
            }
            Some(origin) if origin.may_be_outside(&self.marker.table, born_s) => {
                Some(OTHER_TABLE.into())
            }
            Some(Origin { server: Some(server), .. }) => (server.name != here.name)
                .then(|| format!("it ran on {server}, and this is {here}, which may be behind")),
            _ => Some(format!("no proof of ours: {:?}", proof.0)),
        }
    }
}

/// Without the right to do so, it leaves the branch to its timeouts.
async fn end_connection(session: &mut Session, branch: &BranchId) -> Result<(), Stopped> {
    match xa::kill_owner(session, branch).await {
        Err(stopped) if errors::number(&stopped.error) == KILL_DENIED => Ok(()),
        ended => ended,
    }
}

/// The name of the row that deciding commits share. It is never removed as a mark.
fn lock_row(lock: i64) -> String {
    format!("cut_{:016x}", lock.cast_unsigned())
}
