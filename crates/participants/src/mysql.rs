//! MariaDB and MySQL as participants: `XA PREPARE`, `XA COMMIT`, `XA ROLLBACK`.
//!
//! `xa` explains how the end of a branch is proved; `work` is the first phase, `finish` the
//! second on any session, `sessions` the bounded connections, `application` session branches,
//! `step` statements that commit at once, `reader` snapshots.
//!
//! Both servers are one adapter. They differ in what a session can do after it prepared, see
//! `connect::Server::detaches`: where it is bound to its branch, it is kept, and the decision
//! is carried out on that very session.

mod application;
mod catalog;
mod check;
mod claim;
mod connect;
mod engines;
mod epochs;
mod errors;
mod fetch;
mod finish;
mod lists;
mod marker;
mod numbers;
pub(crate) mod outbox;
mod proof;
mod reader;
mod reads;
mod search;
mod sessions;
mod statements;
mod step;
pub(crate) mod table;
mod timestamps;
mod tunnel;
mod values;
mod waits;
mod warnings;
mod work;
mod xa;

use std::{pin::pin, sync::Arc, time::Duration};

use handfast_core::{
    id::BranchId,
    vote::{
        Ack,
        Cause::{Passing, Request},
        Proof, Refusal, Reply, Vote,
    },
    work::{Rows, Sql, Work},
};
use tokio::time::{Instant, timeout, timeout_at};

use self::{
    claim::Claimer,
    engines::Engines,
    epochs::Owners,
    finish::End,
    marker::Marker,
    proof::LastMark,
    sessions::{Session, Sessions, Stopped},
    work::{Fault, STAYS, Task},
};
use crate::{
    Asked, Branch, Capabilities, Capacity, Claim, Epoch, EpochClaim, Finding, InDoubt, IsOpen,
    Mark, Participant, Pending, Prepared, Preparer, Reader, SessionSql, Settings, SqlStep,
    Unreachable, Wait,
    background::{CLOSE_STEP, CLOSED},
    branches::{Branches, reused},
    keyed::{self, Dialect, Tables},
    marks::Pruning,
    output::Output,
    refusal::{self, refusal},
    sql::{Way, with_output},
    step::Steps,
    within,
};

/// Makes the adapter. Does not connect yet.
pub(crate) fn open(settings: Settings) -> Result<Arc<dyn Participant>, String> {
    let sessions = Sessions::new(&settings)?;
    let database = sessions.address.database();
    let finish_timeout = settings.connect_timeout + settings.statement_timeout;
    Ok(Arc::new(Mysql {
        claimer: Claimer::new(&settings.cluster, database, &settings.name),
        owners: Owners::new(&settings),
        marker: Arc::new(Marker::new(database, &settings)?),
        sessions,
        engines: Arc::default(),
        witness: LastMark::default(),
        steps: Steps::new(&settings),
        tables: Tables::default(),
        pruning: Pruning::new(finish_timeout),
        branches: Branches::default(),
        working: application::Working::default(),
        lists: waits::Lists::default(),
        statement_timeout: settings.statement_timeout,
        lock_timeout: settings.lock_timeout,
        finish_timeout,
    }))
}

struct Mysql {
    sessions: Arc<Sessions>,
    claimer: Claimer,
    owners: Owners,
    marker: Arc<Marker>,
    engines: Arc<Engines>,
    /// The mark that was committed last.
    witness: LastMark,
    steps: Steps,
    tables: Tables,
    pruning: Pruning,
    branches: Branches<Session>,
    working: application::Working,
    lists: waits::Lists,
    statement_timeout: Duration,
    lock_timeout: Duration,
    /// Most time of one call of the second phase, with the connection it may need.
    finish_timeout: Duration,
}

impl Participant for Mysql {
    fn kind(&self) -> &'static str {
        "mysql"
    }

    fn capabilities(&self) -> Capabilities {
        Capabilities::MYSQL
    }

    fn one_phase(&self) -> bool {
        true
    }

    fn capacity(&self) -> Option<Capacity> {
        Some(self.sessions.capacity())
    }

    fn prepare(&self, branch: Branch, work: Work, within: Duration) -> Pending<'_, Prepared> {
        Box::pin(async move {
            Prepared::of(self.first_phase(&branch, work, within, Way::PREPARE).await)
        })
    }

    fn prepare_with_output(
        &self,
        branch: Branch,
        work: Work,
        within: Duration,
    ) -> Pending<'_, (Prepared, String)> {
        Box::pin(async move {
            let output = Output::default();
            let way = Way { output: Some(&output), ..Way::PREPARE };
            with_output(self.first_phase(&branch, work, within, way).await, &output)
        })
    }

    fn readers_max(&self) -> Option<usize> {
        Some(self.sessions.readers_max)
    }

    fn reader(&self, within: Duration) -> Pending<'_, Result<Box<dyn Reader>, Refusal>> {
        Box::pin(reader::reader(self, within))
    }

    fn is_keyed(&self, sql: &Sql) -> Pending<'_, bool> {
        let shapes = keyed::shapes(Dialect::Mysql, sql);
        Box::pin(self.tables.are_keyed(Dialect::Mysql, shapes, |name| self.describe(name)))
    }

    fn database(&self) -> Option<&str> {
        Some(&self.sessions.address.place)
    }

    fn run_step(&self, step: SqlStep) -> Pending<'_, Reply> {
        Box::pin(crate::step::run(self, step))
    }

    fn step_marks(&self, steps: Vec<crate::EndedStep>) -> Asked<'_, Vec<Mark>> {
        Box::pin(crate::step::compare(self, steps))
    }

    fn prune_steps(&self, is_open: IsOpen) -> Asked<'_, ()> {
        Box::pin(async {
            crate::step::prune(self, is_open).await.map_err(|why| Unreachable(why.message))
        })
    }

    fn hold(&self, branch: Branch, work: Work, within: Duration) -> Pending<'_, Prepared> {
        Box::pin(
            async move { Prepared::of(self.first_phase(&branch, work, within, Way::HOLD).await) },
        )
    }

    fn session(
        &self,
        branch: Branch,
        within: Duration,
    ) -> Pending<'_, Result<SessionSql, Refusal>> {
        Box::pin(async move { self.session_sql(&branch, within).await })
    }

    fn session_vote(&self, branch: Branch, within: Duration) -> Pending<'_, Prepared> {
        Box::pin(async move { self.vote_of_session(&branch.id, within, false).await })
    }

    fn abort_session(&self, branch: BranchId, proof: Proof) -> Pending<'_, Ack> {
        Box::pin(async move { self.bar(&branch, &proof).await })
    }

    fn leasing(&self) -> Option<&dyn crate::leasing::Leasing> {
        Some(self)
    }

    fn preparer(&self, branch: BranchId) -> Asked<'_, Preparer> {
        Box::pin(self.ask(async move |session: &mut Session| {
            application::preparer(session, &self.marker, &branch).await
        }))
    }

    fn commit(&self, branch: BranchId, proof: Proof) -> Pending<'_, Ack> {
        Box::pin(async move { self.end(&branch, &proof, End::Commit).await })
    }

    fn commit_one_phase(&self, branch: BranchId, proof: Proof) -> Pending<'_, Ack> {
        Box::pin(async move { self.end(&branch, &proof, End::CommitOnePhase).await })
    }

    fn abort(&self, branch: BranchId, proof: Proof) -> Pending<'_, Ack> {
        Box::pin(async move { self.end(&branch, &proof, End::RollBack).await })
    }

    fn in_doubt(&self) -> Asked<'_, InDoubt> {
        Box::pin(async move {
            let found = self.ask(async |session: &mut Session| self.list(session).await).await;
            if self.pruning.is_due(found.as_ref().is_ok_and(|found| !found.read_only)) {
                self.prune();
            }
            found
        })
    }

    fn renew(&self, branch: &BranchId) {
        self.branches.renew(branch);
    }

    fn marks(&self, branches: Vec<(BranchId, Proof)>) -> Asked<'_, Vec<Mark>> {
        Box::pin(
            self.ask(async move |session: &mut Session| self.marks_there(session, &branches).await),
        )
    }

    fn marks_of(&self, gid: Arc<str>) -> Asked<'_, Vec<BranchId>> {
        Box::pin(self.ask(async move |session: &mut Session| self.marker.of(session, &gid).await))
    }

    fn marks_of_tries(&self, gids: crate::TryGids) -> Asked<'_, Vec<(BranchId, String)>> {
        Box::pin(self.ask(async move |it: &mut Session| self.marker.of_tries(it, &gids).await))
    }

    fn marks_since(&self, since_ms: u64, limit: usize) -> Asked<'_, Vec<(BranchId, String)>> {
        Box::pin(self.ask(async move |session: &mut Session| {
            self.marker.marks_since(session, since_ms, limit).await
        }))
    }

    fn all_prepared(&self) -> Asked<'_, Vec<BranchId>> {
        Box::pin(self.ask(async |session: &mut Session| {
            Ok(xa::prepared(session).await?.into_iter().flatten().collect())
        }))
    }

    fn claim(&self) -> Asked<'_, Claim> {
        Box::pin(within(self.finish_timeout, async {
            let claim = self.claimer.claim(&self.sessions);
            self.sessions.background.until_closed(claim).await.ok_or(CLOSED)?
        }))
    }

    fn claim_epoch(&self, ours: Epoch, replaces: Vec<Epoch>) -> Asked<'_, EpochClaim> {
        Box::pin(self.ask(async move |session: &mut Session| {
            match self.claimer.holder(session).await? {
                Some(holder) => Ok(EpochClaim::Session(holder)),
                None => self.owners.claim(session, &self.marker, (ours, &replaces)).await,
            }
        }))
    }

    fn sharing(&self) -> Option<&dyn crate::Sharing> {
        Some(self)
    }

    fn waits(&self) -> Asked<'_, Vec<Wait>> {
        Box::pin(async move {
            let active = [self.branches.active(), self.working.all()].concat();
            self.ask(async |session: &mut Session| self.lists.read(session, &active).await).await
        })
    }

    fn check(&self) -> Pending<'_, Vec<Finding>> {
        Box::pin(check::check(&self.sessions, &self.marker, &self.engines))
    }

    fn close(&self) -> Pending<'_, ()> {
        Box::pin(async {
            self.branches.close();
            self.sessions.close().await;
            let _ = timeout(CLOSE_STEP, self.claimer.release()).await;
        })
    }
}

impl Mysql {
    /// Asks something on a session, for a bounded time.
    async fn ask<T>(
        &self,
        question: impl AsyncFnOnce(&mut Session) -> Result<T, Stopped>,
    ) -> Result<T, Unreachable> {
        let answer = async {
            let mut session = self.sessions.alive().await.map_err(|why| why.message)?;
            let answer = question(&mut session).await;
            session.give_back();
            answer.map_err(|stopped| errors::in_words(&stopped.error))
        };
        within(self.finish_timeout, answer).await
    }

    /// Prepares a branch or keeps it open. The error is a vote that came early.
    async fn first_phase(
        &self,
        branch: &Branch,
        work: Work,
        within: Duration,
        way: Way<'_>,
    ) -> Result<Prepared, Prepared> {
        let deadline = Instant::now() + within;
        let (sql, mut working) = self.branches.start(&branch.id, work)?;
        let task = Task::new(self, branch, &sql, within, way);
        // Until the branch is ended or prepared, closing its session is enough to undo everything.
        let worked = working.run(timeout_at(deadline, pin!(self.work(&task)))).await;
        let worked = worked.map_err(Prepared::no)?.map_err(|_| {
            let full = self.sessions.full.lock().clone();
            let full = full.map(|why| format!("; no connection: {why}")).unwrap_or_default();
            let message = format!("no vote within {within:?}{full}");
            Prepared::no(refusal(refusal::TIMEOUT, Passing, message))
        });
        let (mut session, rows, proof) = worked??;
        // Of a held branch nothing stays if its session ends; a prepared one may arrive late.
        let in_between = if way.is_held() { Prepared::no } else { Prepared::lost };
        let ended = working.run(timeout_at(deadline, pin!(task.end_work(&mut session)))).await;
        let late = |_| in_between(refusal(refusal::TIMEOUT, Passing, "no answer to the prepare"));
        match ended.map_err(in_between)?.map_err(late)? {
            Err(stopped) => return Err(self.not_ended(&task, session, stopped).await),
            Ok(()) if task.keeps_session(session.server) => {
                working.hold(session).map_err(in_between)?;
            }
            Ok(()) => {
                session.works_on(None);
                session.give_back();
            }
        }
        Ok(Prepared { vote: Vote::Yes(proof), rows })
    }

    /// Does the work on a session. An idle session that turns out to be dead before its first
    /// answer is replaced: nothing can have happened on it.
    async fn work(&self, task: &Task<'_>) -> Result<(Session, Vec<Rows>, Proof), Prepared> {
        loop {
            let mut session = self.sessions.work().await.map_err(Prepared::no)?;
            let begun = match task.begin(&mut session).await {
                Err(Fault::Dead(_)) if session.reused => {
                    self.sessions.forget_idle();
                    continue;
                }
                // A new connection may lead to the new primary.
                Err(Fault::Refused(why)) if session.reused && errors::says_read_only(&why) => {
                    // If it does not, the next session needs the name lock at once.
                    drop(session.batch(xa::UNLOCK).await);
                    continue;
                }
                begun => begun?,
            };
            if begun.read_only {
                session.leave_server();
                if session.reused {
                    task.undo(session).await;
                    continue;
                }
            }
            let ran = async {
                let read_only = || Fault::Refused(refusal::read_only("read_only"));
                if begun.read_only && !begun.seems_to_read() {
                    return Err(read_only());
                }
                let rows = task.run(&mut session).await?;
                match task.has_effects(&mut session, &begun).await? {
                    true if begun.read_only => Err(read_only()),
                    has_effects => Ok((rows, has_effects)),
                }
            };
            return match ran.await {
                Ok((rows, true)) => Ok((session, rows, begun.proof)),
                Ok((rows, false)) => {
                    task.undo(session).await;
                    Err(Prepared { vote: Vote::ReadOnly, rows })
                }
                Err(Fault::Refused(why)) => Err(Prepared::no(task.refuse(session, why).await)),
                Err(fault) => Err(fault.into()),
            };
        }
    }

    /// The vote when the message that prepares stopped early. The mark is its second statement, the
    /// prepare its fourth.
    async fn not_ended(&self, task: &Task<'_>, session: Session, stopped: Stopped) -> Prepared {
        let why = errors::refused(&stopped.error);
        let why = match (stopped.done, errors::number(&stopped.error)) {
            (_, 0) if task.way.prepares() => return Prepared::lost(why),
            (1, errors::DUPLICATE) => return Prepared::lost(reused()),
            (1, errors::NULL) => {
                let message = "a statement released locks that the branch holds";
                refusal(refusal::SQL_NOT_ALLOWED, Request, message)
            }
            (1, errors::NO_SUCH_TABLE | errors::NO_SUCH_COLUMN) => {
                self.marker.is_changed(&stopped.error)
            }
            (3, code) if !errors::is_rolled_back(code) => return Prepared::lost(why),
            _ => why,
        };
        Prepared::no(task.refuse(session, why).await)
    }

    /// Ends a branch on the session that did the work, if it is there; otherwise on another one, or
    /// finds out how it ended.
    async fn end(&self, branch: &BranchId, proof: &Proof, end: End) -> Ack {
        // The guard keeps others away until the answer is known.
        let (held, _guard) = match end {
            End::RollBack => match self.branches.abort(branch).await {
                Ok(session) => (session, None),
                Err(busy) => return busy,
            },
            End::Commit | End::CommitOnePhase => match self.branches.commit(branch) {
                Ok(held) => held.unzip(),
                Err(busy) => return busy,
            },
        };
        if let Some(session) = held {
            let server = session.identity.clone();
            if let Some(ack) = self.end_held(session, branch, end).await {
                if end != End::RollBack && ack == Ack::Finished {
                    self.witness.set(&branch.to_string(), &server);
                }
                return ack;
            }
        }
        self.finish(branch, proof, end).await
    }

    /// Ends a branch on the session that worked on it. `None`: it is not known to be ended, and the
    /// session is closed.
    async fn end_held(&self, mut session: Session, branch: &BranchId, end: End) -> Option<Ack> {
        // From here on it must not be killed when it is dropped: it may be committing.
        session.works_on(None);
        let text = format!("{}; SHOW WARNINGS; {}", end.command(branch), xa::UNLOCK);
        match timeout(self.finish_timeout, session.batch(&text)).await {
            Ok(Ok(sets)) => {
                let stays = session.warns_that_something_stays(&sets);
                session.give_back();
                Some(if stays { Ack::Heuristic(STAYS.into()) } else { Ack::Finished })
            }
            Ok(Err(stopped)) if stopped.done > 0 => Some(Ack::Finished),
            // The commit was refused before it began, and the branch ends with this session. The
            // next session may be on the new primary, which could not prove that.
            Ok(Err(Stopped { error, .. }))
                if end == End::CommitOnePhase && errors::is_read_only(&error) =>
            {
                Some(Ack::Heuristic(format!("it was rolled back: {}", errors::in_words(&error))))
            }
            Ok(Err(_)) | Err(_) => None,
        }
    }
}
