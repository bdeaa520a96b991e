//! PostgreSQL as a participant: `PREPARE TRANSACTION`, `COMMIT PREPARED`, `ROLLBACK PREPARED`.
//!
//! `work` and `session` are the first phase on one connection, `finish` is the second and the proof
//! of what became of a branch, `pool` the bounded connections, `marker` the marker table.
//! `application` is for sessions, `step` for what commits at once, `reader` for snapshots.

mod application;
mod catalog;
mod check;
mod claim;
mod connect;
mod effects;
mod epochs;
mod errors;
mod finish;
mod marker;
pub(crate) mod outbox;
mod params;
mod pipeline;
mod pool;
mod reader;
mod recheck;
mod role;
mod session;
mod stateless;
mod statements;
mod step;
pub(crate) mod table;
mod text;
mod values;
mod waits;
mod work;

use std::{
    pin::pin,
    sync::{Arc, atomic::Ordering::Relaxed},
    time::Duration,
};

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

pub use self::connect::{may_concern_commit, postgres_address};
use self::{
    application::VoteQueue,
    claim::Claimer,
    errors::{Fault, READ_ONLY},
    finish::not_finished,
    pool::{Lease, Pool},
    session::{Cleaning, Session},
    work::{Worked, Wrote},
};
use crate::{
    Asked, Branch, Capabilities, Capacity, Claim, Epoch, EpochClaim, Finding, InDoubt, IsOpen,
    Mark, Participant, Pending, Prepared, Preparer, Reader, SessionSql, Settings, SqlStep,
    Unreachable, Wait,
    background::{CLOSE_STEP, CLOSED},
    branches::Branches,
    keyed::{self, Dialect, Tables},
    marks::{PRUNE_TIMEOUT, Pruning},
    output::Output,
    refusal::{self, refusal},
    sql::{Way, with_output},
    step::Steps,
    within,
};

/// Makes the adapter. Does not connect yet.
pub(crate) fn open(settings: Settings) -> Result<Arc<dyn Participant>, String> {
    let finish_timeout = settings.connect_timeout + settings.statement_timeout;
    Ok(Arc::new(Postgres {
        pool: Pool::new(&settings)?,
        branches: Branches::default(),
        claimer: Claimer::new(&settings.cluster, &settings.name),
        steps: Steps::new(&settings),
        tables: Tables::default(),
        pruning: Pruning::new(finish_timeout),
        votes: VoteQueue::default(),
        connections_max: settings.connections_max,
        finish_timeout,
    }))
}

struct Postgres {
    pool: Arc<Pool>,
    branches: Branches<Lease>,
    claimer: Claimer,
    steps: Steps,
    tables: Tables,
    pruning: Pruning,
    votes: VoteQueue,
    connections_max: usize,
    /// Most time of one command of the second phase, with the connection it may need.
    finish_timeout: Duration,
}

impl Participant for Postgres {
    fn kind(&self) -> &'static str {
        "postgres"
    }

    fn capabilities(&self) -> Capabilities {
        Capabilities::POSTGRES
    }

    /// A standby that takes over cannot prove that a commit which it lacks was never answered. A
    /// prepared branch needs no such proof: it is on the standby before the decision.
    fn one_phase(&self) -> bool {
        !self.pool.shared.needs_two_phases.load(Relaxed)
    }

    fn capacity(&self) -> Option<Capacity> {
        Some(Capacity { branches: self.pool.capacity(), keeps_connections: false })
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
        Some(self.pool.readers_max)
    }

    fn reader(&self, within: Duration) -> Pending<'_, Result<Box<dyn Reader>, Refusal>> {
        Box::pin(reader::reader(&self.pool, within))
    }

    fn is_keyed(&self, sql: &Sql) -> Pending<'_, bool> {
        let shapes = keyed::shapes(Dialect::Postgres, sql);
        Box::pin(self.tables.are_keyed(Dialect::Postgres, shapes, |name| self.describe(name)))
    }

    fn recheck(&self, branch: Branch, sql: Sql, within: Duration) -> Option<Pending<'_, Prepared>> {
        Some(Box::pin(self.run_on_one_snapshot(branch, sql, within)))
    }

    fn database(&self) -> Option<&str> {
        Some(&self.pool.connector.database)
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
        Box::pin(async move { self.vote_of_session(&branch.id, within).await })
    }

    fn abort_session(&self, branch: BranchId, proof: Proof) -> Pending<'_, Ack> {
        Box::pin(async move { self.bar(&branch, &proof).await })
    }

    fn leasing(&self) -> Option<&dyn crate::leasing::Leasing> {
        Some(self)
    }

    fn preparer(&self, branch: BranchId) -> Asked<'_, Preparer> {
        Box::pin(self.ask(async move |session: &Session| session.preparer(&branch).await))
    }

    fn commit(&self, branch: BranchId, proof: Proof) -> Pending<'_, Ack> {
        Box::pin(
            self.finish(async move |session: &Session| {
                session.commit_prepared(&branch, &proof).await
            }),
        )
    }

    fn commit_one_phase(&self, branch: BranchId, proof: Proof) -> Pending<'_, Ack> {
        Box::pin(async move { self.commit_held(&branch, &proof).await })
    }

    fn abort(&self, branch: BranchId, proof: Proof) -> Pending<'_, Ack> {
        Box::pin(async move { self.abort_any(&branch, &proof).await })
    }

    fn in_doubt(&self) -> Asked<'_, InDoubt> {
        Box::pin(async move {
            let list = self.ask(async |session: &Session| session.in_doubt().await).await;
            let read_only = list.as_ref().is_ok_and(|list| list.read_only);
            if read_only {
                self.pool.forget_idle();
            }
            if self.pruning.is_due(list.is_ok() && !read_only) {
                let pool = self.pool.clone();
                let limit = self.finish_timeout + PRUNE_TIMEOUT;
                self.pool.background.spawn(timeout(limit, async move {
                    if let Ok(lease) = pool.finish().await
                        && lease.session.prune_marks().await.is_ok()
                    {
                        pool.give_back(lease, None);
                    }
                }));
            }
            list
        })
    }

    fn marks(&self, branches: Vec<(BranchId, Proof)>) -> Asked<'_, Vec<Mark>> {
        Box::pin(self.ask(async move |session: &Session| session.marks_there(&branches).await))
    }

    fn renew(&self, branch: &BranchId) {
        self.branches.renew(branch);
    }

    fn marks_of(&self, gid: Arc<str>) -> Asked<'_, Vec<BranchId>> {
        let marks = self.ask(async move |session: &Session| session.marks_of(&gid, &[]).await);
        Box::pin(async { Ok(marks.await?.into_iter().map(|(branch, _)| branch).collect()) })
    }

    fn marks_of_tries(&self, gids: crate::TryGids) -> Asked<'_, Vec<(BranchId, String)>> {
        Box::pin(self.ask(async move |it: &Session| it.marks_of(&gids.first, &gids.prefixes).await))
    }

    fn marks_since(&self, since_ms: u64, limit: usize) -> Asked<'_, Vec<(BranchId, String)>> {
        Box::pin(
            self.ask(async move |session: &Session| session.marks_since(since_ms, limit).await),
        )
    }

    fn all_prepared(&self) -> Asked<'_, Vec<BranchId>> {
        Box::pin(self.ask(async |session: &Session| session.all_prepared().await))
    }

    fn claim(&self) -> Asked<'_, Claim> {
        Box::pin(within(self.finish_timeout, async {
            let claim = self.pool.background.until_closed(self.claimer.claim(&self.pool)).await;
            claim.ok_or(CLOSED)?.map_err(Fault::message)
        }))
    }

    fn claim_epoch(&self, ours: Epoch, replaces: Vec<Epoch>) -> Asked<'_, EpochClaim> {
        Box::pin(self.ask(async move |session: &Session| {
            match self.claimer.holder(session.client()).await? {
                Some(holder) => Ok(EpochClaim::Session(holder)),
                None => session.claim_epoch((ours, &replaces), &self.branches).await,
            }
        }))
    }

    fn sharing(&self) -> Option<&dyn crate::Sharing> {
        Some(self)
    }

    fn waits(&self) -> Asked<'_, Vec<Wait>> {
        Box::pin(self.ask(async |session: &Session| session.waits().await))
    }

    fn check(&self) -> Pending<'_, Vec<Finding>> {
        Box::pin(check::check(&self.pool, self.connections_max))
    }

    fn close(&self) -> Pending<'_, ()> {
        Box::pin(async {
            self.branches.close();
            self.pool.close().await;
            let _ = timeout(CLOSE_STEP, self.claimer.release()).await;
        })
    }
}

impl Postgres {
    /// Asks something on a session of the pool, for a bounded time.
    async fn ask<T>(
        &self,
        question: impl AsyncFnOnce(&Session) -> Result<T, Fault>,
    ) -> Result<T, Unreachable> {
        // Pinned, because each wrapper would double its size.
        let answer = pin!(async {
            let lease = self.pool.finish().await?;
            let answer = question(&lease.session).await?;
            self.pool.give_back(lease, None);
            Ok::<_, Fault>(answer)
        });
        within(self.finish_timeout, async { answer.await.map_err(Fault::message) }).await
    }

    /// Runs a command of the second phase on a session of the pool, for a bounded time.
    async fn finish(&self, command: impl AsyncFnOnce(&Session) -> Result<Ack, Fault>) -> Ack {
        let run = async |session: &Session| Ok(command(session).await.unwrap_or_else(not_finished));
        self.ask(run).await.unwrap_or_else(|why| Ack::Unknown(why.0))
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
        let worked = working.run(pin!(self.work(branch, &sql, within, way))).await;
        let (lease, Worked { rows, wrote }) = worked.map_err(Prepared::lost)??;
        let late =
            |what| refusal(refusal::TIMEOUT, Passing, format!("no answer to the {what} in time"));
        match wrote {
            // Dropping the session rolls it back.
            Wrote::Marked(proof) => match working.hold(lease) {
                Ok(()) => Ok(Prepared { vote: Vote::Yes(proof), rows }),
                Err(aborted) => Err(Prepared::no(aborted)),
            },
            Wrote::Prepared(prepared) => Ok(self.vote(lease, prepared, rows)),
            Wrote::Something => {
                let prepare = timeout_at(deadline, lease.session.prepare(branch));
                let prepared = working.run(pin!(prepare)).await.map_err(Prepared::lost)?;
                let prepared = prepared.map_err(|_| Prepared::lost(late("prepare")))?;
                Ok(self.vote(lease, prepared, rows))
            }
            Wrote::Nothing => {
                let end = timeout_at(deadline, lease.session.end(text::end_of_reads(&sql)));
                let ended = end.await.map_err(|_| Prepared::no(late("commit")))?;
                let refused = |why| Prepared::no(Fault::from(why).refusal());
                let (_, cleaning) = ended.map_err(refused)?;
                self.pool.give_back(lease, Some(cleaning));
                Ok(Prepared { vote: Vote::ReadOnly, rows })
            }
        }
    }

    /// Does the work on a session of the pool. A session that turns out to be dead before its
    /// first answer is replaced, as long as nothing can have happened on it: until a PREPARE is
    /// sent, closing the connection undoes everything. The error is the vote.
    async fn work(
        &self,
        branch: &Branch,
        sql: &Sql,
        within: Duration,
        way: Way<'_>,
    ) -> Result<(Lease, Worked), Prepared> {
        let deadline = Instant::now() + within;
        let late = |what| refusal(refusal::TIMEOUT, Passing, format!("{what} within {within:?}"));
        loop {
            let leased = timeout_at(deadline, self.pool.work()).await;
            let leased = leased.map_err(|_| Prepared::no(late("no connection was free")))?;
            let mut lease = leased.map_err(|fault| Prepared::no(fault.refusal()))?;
            let worked = timeout_at(deadline, pin!(lease.session.work(branch, sql, way))).await;
            let may_be_prepared = lease.session.prepare_sent;
            let fault = match worked {
                Ok(Ok(worked)) => return Ok((lease, worked)),
                Err(_) => {
                    // In the background, it could hit the next try of a step.
                    if !way.is_step() {
                        self.evict_later(&branch.id);
                    }
                    let why = late("the statements did not end");
                    return Err(match may_be_prepared {
                        true => Prepared::lost(why),
                        false => Prepared::no(why),
                    });
                }
                Ok(Err(fault)) if fault.is(refusal::RESULT_TOO_LARGE) => {
                    // The rest of the rows is still on its way.
                    drop(lease);
                    return Err(Box::pin(self.take_back(&branch.id, fault)).await);
                }
                Ok(Err(fault)) if may_be_prepared => return Err(Prepared::lost(fault.refusal())),
                Ok(Err(Fault::Broken(_))) if lease.reused && !lease.session.answered => continue,
                // A new connection may lead to the new primary.
                Ok(Err(fault))
                    if lease.reused && fault.state() == READ_ONLY && lease.session.is_closed() =>
                {
                    self.pool.forget_idle();
                    continue;
                }
                Ok(Err(fault)) => fault,
            };
            if let Fault::Refused { .. } = fault {
                let cleaning = lease.session.clean(true);
                self.pool.give_back(lease, Some(cleaning));
            }
            return Err(Prepared::no(fault.refusal()));
        }
    }

    /// Undoes a branch from another session: its own is gone, and may have prepared it.
    async fn take_back(&self, branch: &BranchId, fault: Fault) -> Prepared {
        let undo =
            async |session: &Session| session.abort_prepared(branch, &Proof::default()).await;
        match self.finish(undo).await {
            Ack::Finished => Prepared::no(fault.refusal()),
            _ => Prepared::lost(fault.refusal()),
        }
    }

    /// What the answer to a PREPARE means.
    fn vote(
        &self,
        lease: Lease,
        prepared: Result<(Proof, Cleaning), Fault>,
        rows: Vec<Rows>,
    ) -> Prepared {
        match prepared {
            Ok((proof, cleaning)) => {
                self.pool.give_back(lease, Some(cleaning));
                Prepared { vote: Vote::Yes(proof), rows }
            }
            // Not ours: this very branch is prepared already, or committed.
            Err(fault) if fault.state() == "42710" || fault.is(refusal::BRANCH_REUSED) => {
                Prepared::lost(refusal(refusal::BRANCH_REUSED, Request, fault.message()))
            }
            Err(Fault::Broken(why)) => Prepared::lost(refusal(refusal::UNREACHABLE, Passing, why)),
            Err(fault) => {
                let cleaning = lease.session.clean(true);
                self.pool.give_back(lease, Some(cleaning));
                Prepared::no(fault.prepare_refusal())
            }
        }
    }

    async fn commit_held(&self, branch: &BranchId, proof: &Proof) -> Ack {
        // The guard keeps others away until the answer is known.
        let mut _guard = None;
        match self.branches.commit(branch) {
            Err(busy) => return busy,
            Ok(None) => {}
            Ok(Some((lease, guard))) => {
                _guard = Some(guard);
                let committed = timeout(self.finish_timeout, lease.session.commit()).await;
                if let Ok(Ok(cleaning)) = committed {
                    lease.session.note_commit(branch, proof);
                    self.pool.give_back(lease, Some(cleaning));
                    return Ack::Finished;
                }
            }
        }
        // The session is gone, or its answer was: only the marks tell. A backend that is still at
        // it, maybe waiting for a process that died, is ended: it committed or it did not.
        self.finish(async |session: &Session| match session.evict(branch, true).await {
            Ok(true) => session.committed(branch, proof, true).await,
            Ok(false) => Ok(Ack::Unknown("the backend that works on it does not go away".into())),
            Err(fault) => Ok(Ack::Unknown(fault.message())),
        })
        .await
    }

    async fn abort_any(&self, branch: &BranchId, proof: &Proof) -> Ack {
        match self.branches.abort(branch).await {
            Err(busy) => return busy,
            Ok(None) => {}
            Ok(Some(lease)) => {
                let undone = timeout(self.finish_timeout, lease.session.end("ROLLBACK")).await;
                if let Ok(Ok((_, cleaning))) = undone {
                    self.pool.give_back(lease, Some(cleaning));
                    return Ack::Finished;
                }
            }
        }
        self.finish(async |session: &Session| session.abort_prepared(branch, proof).await).await
    }
}
