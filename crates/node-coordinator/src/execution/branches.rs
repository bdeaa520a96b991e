//! Makes the calls of two-phase commit to databases, shards and the event store: prepare, commit
//! and abort. `dispatch` starts a task with one [`BranchCall`] for each such effect, and the vote
//! or acknowledgement returns to the machine as an input. The machine waits for that input, so it
//! gets exactly one for each call, even if the task panics or is stopped.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::{
    id::RunId,
    protocol::Protocol,
    transaction::{Index, Input, Tried},
    vote::{Ack, Cause, Proof, Vote},
    work::{Sql, Work},
};
use handfast_node_base::platform::stored_texts::IN_PROGRESS;
use handfast_participants::{Branch, Prepared};
use handfast_runtime::stop_point;
use tokio::{sync::oneshot, task::AbortHandle};

use super::{Execution, moving::BlockPin, rerun};
use crate::{
    isolation::{PrepareWait, SharedLock},
    model::{CallKind, Filling, refusal, unasked},
    resources::{Resource, TimedCall},
    telemetry::AttemptSpan,
};

/// Most time for one call that tells a branch the decision.
pub(super) const TELL_WITHIN: Duration = Duration::from_secs(10);

/// One call to one participant about one branch.
pub(crate) struct BranchCall {
    pub(crate) execution: Arc<Execution>,
    pub(crate) gid: Arc<str>,
    pub(crate) run: RunId,
    pub(crate) branch: Index,
    pub(crate) resource: String,
    /// The values that its work may use, if there is a plan.
    pub(crate) filling: Option<Filling>,
    /// Whether the branch is a session that its application commits in its own connection.
    pub(super) is_own_commit: bool,
    pub(super) _pin: Option<BlockPin>,
}

/// The task of a prepare.
pub(crate) struct PrepareTask {
    pub(crate) task: AbortHandle,
    /// Is closed when the task has dropped its call.
    pub(crate) ended: oneshot::Receiver<()>,
}

impl BranchCall {
    /// Runs and prepares the branch's work once isolation allows it, and sends the vote.
    pub(crate) async fn prepare(
        self,
        start: Option<PrepareWait>,
        work: Work,
        one_phase: bool,
        within: Duration,
        protocol: Option<Protocol>,
    ) {
        let mut vote = VoteOnce::new(&self);
        let start = start.filter(|_| !work.is_session());
        let asking = start.as_ref().and_then(PrepareWait::asking);
        if let Some(start) = start {
            match self.execution.isolation.may_prepare(self.run, start).await {
                Ok(true) => {}
                // The transaction was aborted while it waited.
                Ok(false) => return,
                Err(refusal) => return vote.send(Vote::No(refusal)),
            }
        }
        let Some(resource) = self.resource() else {
            let why = refusal("unknown_resource", "it is not configured any more");
            return vote.send(unasked(&work, why));
        };
        let filled = match &self.filling {
            Some(filling) if !work.is_session() => filling.work(work, resource.reads_texts()),
            _ => Ok(work),
        };
        let shared =
            asking.and_then(|asking| self.execution.isolation.shared_lock(&asking, &self.resource));
        let prepared = match (filled, shared) {
            (Ok(Work::Sql(sql)), Some(lock)) => {
                // Boxed, because every branch holds this future, and few come here.
                Box::pin(self.keyed_work(&resource, (sql, lock), one_phase, within)).await
            }
            (Ok(work), _) => self.work(&resource, work, one_phase, within, protocol).await,
            (Err(missing), _) => return vote.send(Vote::No(missing)),
        };
        if let Vote::No(refusal) | Vote::Lost(refusal) = &prepared.vote {
            tracing::debug!(
                gid = &*self.gid,
                resource = self.resource,
                code = refusal.code,
                why = refusal.message,
                "a branch did not prepare"
            );
            if refusal.cause == Cause::Passing {
                resource.start_probe();
            }
        }
        self.execution.runs.results().keep(self.run, self.branch, prepared.rows);
        vote.send(prepared.vote);
    }

    /// As [`BranchCall::work`], beside other holders of the database's lock. A refusal because of
    /// the data counts only if their commits cannot have caused it. The run's timeout ends the
    /// loop.
    async fn keyed_work(
        &self,
        resource: &Arc<Resource>,
        (sql, lock): (Sql, SharedLock),
        one_phase: bool,
        within: Duration,
    ) -> Prepared {
        loop {
            let prepared = self.work(resource, Work::Sql(sql.clone()), one_phase, within, None);
            let prepared = prepared.await;
            if !matches!(&prepared.vote, Vote::No(why) if why.cause == Cause::Business) {
                return prepared;
            }
            let id = self.execution.runs.branch_id(self.run, self.branch);
            let branch = Branch { id, gid: Arc::clone(&self.gid) };
            let Some(recheck) = resource.participant.recheck(branch, sql.clone(), within) else {
                return prepared;
            };
            if let Err(why) = self.execution.isolation.wait_for_commits(&lock).await {
                return Prepared::no(why);
            }
            let rechecked = self.execution.isolation.watch(resource, recheck).await;
            if rechecked.vote != Vote::ReadOnly {
                return rechecked;
            }
        }
    }

    /// Does the work and prepares it, or holds it open. If the resource is down, votes no instead.
    async fn work(
        &self,
        resource: &Arc<Resource>,
        work: Work,
        one_phase: bool,
        within: Duration,
        protocol: Option<Protocol>,
    ) -> Prepared {
        if let Some(fault) = resource.refuses().await {
            let vote = unasked(&work, refusal("resource_down", &fault));
            return Prepared { vote, rows: Vec::new() };
        }
        let kind = if one_phase { CallKind::Hold } else { CallKind::Prepare };
        let mut asked = self.ask(resource, kind);
        stop_point::reach(format_args!("before_prepare.{}", self.branch));
        let id = self.execution.runs.branch_id(self.run, self.branch);
        let branch = Branch { id, gid: Arc::clone(&self.gid) };
        let kept = resource.participant.leasing().filter(|_| self.is_own_commit);
        let prepare = match (protocol, one_phase) {
            _ if work.is_session() => match kept {
                Some(leasing) => leasing.vote_of_kept(branch.id, within),
                None => resource.participant.session_vote(branch, within),
            },
            (Some(protocol), _) => resource.participant.prepare_in(protocol, branch, work, within),
            (None, false) if self.filling.as_ref().is_some_and(|it| it.is_used(self.branch)) => {
                Box::pin(self.prepare_with_output(resource, branch, work, within))
            }
            (None, false) => resource.participant.prepare(branch, work, within),
            (None, true) => resource.participant.hold(branch, work, within),
        };
        let prepared = asked.span.observe(self.execution.isolation.watch(resource, prepare)).await;
        stop_point::reach(format_args!("after_prepare.{}", self.branch));
        let fault = match &prepared.vote {
            Vote::Yes(_) | Vote::ReadOnly => None,
            Vote::No(refusal) | Vote::Lost(refusal) => Some(refusal.message.as_str()),
        };
        asked.span.voted(&prepared.vote);
        asked.answered(fault);
        prepared
    }

    /// Prepares a branch whose rows others use. The machine gets them before the vote.
    async fn prepare_with_output(
        &self,
        resource: &Resource,
        branch: Branch,
        work: Work,
        within: Duration,
    ) -> Prepared {
        let (prepared, rows) = resource.participant.prepare_with_output(branch, work, within).await;
        if let (Vote::Yes(_) | Vote::ReadOnly, Some(filling)) = (&prepared.vote, &self.filling) {
            let (run, branch) = (self.run, self.branch);
            let output = filling.output(branch, Proof(rows));
            let to_check = filling.is_output_checked(branch).then(|| output.clone());
            self.execution.runs.send(&self.gid, Input::Returned { run, branch, output });
            if let Some(output) = to_check {
                self.execution.check_output((&self.gid, run, branch), &output).await;
            }
        }
        prepared
    }

    pub(crate) async fn commit(self, proof: Proof, one_phase: bool) {
        let mut ack = AckOnce::new(&self);
        ack.is_of_commit = true;
        // The next holder could not repeat a commit in one phase.
        if !one_phase && self.is_left_to_next_holder(&mut ack) {
            return;
        }
        let Some(resource) = self.open_resource(&mut ack).await else { return };
        stop_point::reach(format_args!("before_commit.{}", self.branch));
        let id = self.execution.runs.branch_id(self.run, self.branch);
        if self.is_own_commit {
            let _working = resource.working();
            if self.execution.resources.await_own_commit(&resource, &self.gid, id.clone()).await {
                stop_point::reach(format_args!("after_commit.{}", self.branch));
                return ack.give(Ack::Finished);
            }
        }
        let mut asked = self.ask(&resource, CallKind::Commit);
        let call = match one_phase {
            false => resource.participant.commit(id, proof),
            true => resource.participant.commit_one_phase(id, proof),
        };
        let answer = within(asked.span.observe(call)).await;
        stop_point::reach(format_args!("after_commit.{}", self.branch));
        asked.acked(&answer);
        ack.send(answer, &resource);
    }

    /// Runs a committed branch again that its database has lost.
    pub(crate) async fn rerun(self, proof: Proof, sql: Arc<Sql>) {
        let mut ack = AckOnce::new(&self);
        if self.is_left_to_next_holder(&mut ack) {
            return;
        }
        let Some(resource) = self.open_resource(&mut ack).await else { return };
        let mut sql = Arc::unwrap_or_clone(sql);
        if let Some(filling) = &self.filling {
            sql = match filling.sql(sql, resource.reads_texts()) {
                Ok(sql) => sql,
                Err(missing) => return ack.give(Ack::Heuristic(missing.message)),
            };
        }
        let asked = self.ask(&resource, CallKind::Hold);
        let id = self.execution.runs.branch_id(self.run, self.branch);
        let branch = Branch { id, gid: Arc::clone(&self.gid) };
        let answer = rerun::run_again(&*resource.participant, branch, proof, sql).await;
        asked.acked(&answer);
        ack.send(answer, &resource);
    }

    pub(crate) async fn abort(self, prepare: Option<PrepareTask>, proof: Proof, is_session: bool) {
        if let Some(prepare) = prepare {
            // The task must have ended, so that this process cannot send a late prepare.
            prepare.task.abort();
            let _ = prepare.ended.await;
        }
        let mut ack = AckOnce::new(&self);
        // Under overload, these rollbacks would take the connections that commits need.
        if self.execution.isolation.admission().never_prepared(self.run) {
            return ack.give(Ack::Finished);
        }
        if self.is_left_to_next_holder(&mut ack) {
            return;
        }
        let Some(resource) = self.open_resource(&mut ack).await else { return };
        let mut asked = self.ask(&resource, CallKind::Abort);
        stop_point::reach(format_args!("before_abort.{}", self.branch));
        let id = self.execution.runs.branch_id(self.run, self.branch);
        let answer = within(asked.span.observe(resource.abort(id, proof, is_session))).await;
        stop_point::reach(format_args!("after_abort.{}", self.branch));
        asked.acked(&answer);
        ack.send(answer, &resource);
    }

    /// Records a call until it is answered, for metrics and timelines.
    fn ask<'a>(&'a self, resource: &'a Resource, kind: CallKind) -> RunningCall<'a> {
        self.execution.runs.table().asked(self.run, self.branch, kind);
        let span = self.execution.telemetry.spans().attempt(
            (self.run, self.branch),
            kind,
            resource.for_span(),
        );
        RunningCall { call: self, kind, calling: resource.calling(kind), span }
    }

    fn resource(&self) -> Option<Arc<Resource>> {
        self.execution.resources.get(&self.resource).cloned()
    }

    /// Answers without a call if the transaction's block must leave first.
    fn is_left_to_next_holder(&self, ack: &mut AckOnce<'_>) -> bool {
        let is_overdue = self.execution.is_overdue(&self.gid);
        if is_overdue {
            ack.give(Ack::Unsent("its transaction is moving to another node".into()));
        }
        is_overdue
    }

    /// The resource, if it is configured and answers.
    async fn open_resource(&self, ack: &mut AckOnce<'_>) -> Option<Arc<Resource>> {
        let Some(resource) = self.resource() else {
            let name = &self.resource;
            ack.give(Ack::Broken(format!("resource `{name}` is not configured any more")));
            return None;
        };
        if let Some(fault) = resource.refuses().await {
            ack.give(Ack::Unsent(fault));
            return None;
        }
        Some(resource)
    }
}

/// Limits a commit or an abort to `TELL_WITHIN`. After that time its result is unknown.
pub(crate) async fn within(call: impl Future<Output = Ack>) -> Ack {
    match tokio::time::timeout(TELL_WITHIN, call).await {
        Ok(ack) => ack,
        Err(_) => Ack::Unknown(format!("no answer within {} s", TELL_WITHIN.as_secs())),
    }
}

/// A running call, for metrics, timelines and traces.
struct RunningCall<'a> {
    call: &'a BranchCall,
    kind: CallKind,
    calling: TimedCall<'a>,
    span: AttemptSpan,
}

impl RunningCall<'_> {
    fn answered(self, fault: Option<&str>) {
        let BranchCall { execution, run, branch, .. } = self.call;
        execution.runs.table().answered(*run, *branch, self.kind, self.calling.took(), fault);
    }

    fn acked(mut self, ack: &Ack) {
        self.span.acked(ack);
        match ack {
            Ack::Finished => self.answered(None),
            Ack::InProgress(_) => self.answered(Some(IN_PROGRESS)),
            Ack::Heuristic(why) | Ack::Unknown(why) | Ack::Unsent(why) | Ack::Broken(why) => {
                self.answered(Some(why));
            }
            Ack::RetryAfter(later) => self.answered(Some(&later.detail)),
        }
    }
}

/// Sends the vote exactly once. If the task is stopped or panics first, the vote is `Lost`.
struct VoteOnce<'a> {
    call: &'a BranchCall,
    sent: bool,
    since: Instant,
}

impl<'a> VoteOnce<'a> {
    fn new(call: &'a BranchCall) -> Self {
        Self { call, sent: false, since: Instant::now() }
    }

    fn send(&mut self, vote: Vote) {
        self.sent = true;
        let BranchCall { execution, gid, run, branch, filling, .. } = self.call;
        // Only the records of a transaction with a plan contain the attempts.
        let tried = filling.as_ref().map(|_| Tried {
            times: 1,
            last_ms: u32::try_from(self.since.elapsed().as_millis()).unwrap_or(u32::MAX),
        });
        execution.isolation.admission().voted(*run, *branch, &vote);
        execution.runs.send(gid, Input::Voted { run: *run, branch: *branch, vote, tried });
    }
}

impl Drop for VoteOnce<'_> {
    fn drop(&mut self) {
        if !self.sent {
            self.send(Vote::Lost(refusal(
                "call_stopped",
                "the call was stopped before it answered",
            )));
        }
    }
}

/// Sends the acknowledgement exactly once. If the task is stopped or panics first, it is `Unknown`.
struct AckOnce<'a> {
    call: &'a BranchCall,
    is_of_commit: bool,
    sent: bool,
    since: Instant,
}

impl<'a> AckOnce<'a> {
    fn new(call: &'a BranchCall) -> Self {
        Self { call, is_of_commit: false, sent: false, since: Instant::now() }
    }

    fn send(&mut self, ack: Ack, resource: &Arc<Resource>) {
        if let Ack::Unknown(answer) | Ack::Unsent(answer) | Ack::Broken(answer) = &ack {
            let gid = &*self.call.gid;
            let resource = &self.call.resource;
            tracing::warn!(gid, resource, answer, "a branch is not finished; it is tried again");
        }
        if matches!(ack, Ack::Unknown(_) | Ack::Unsent(_)) {
            resource.start_probe();
        }
        self.give(ack);
    }

    fn give(&mut self, ack: Ack) {
        self.sent = true;
        let BranchCall { execution, gid, run, branch, .. } = self.call;
        let took_ms = u64::try_from(self.since.elapsed().as_millis()).unwrap_or(u64::MAX);
        if self.is_of_commit {
            execution.isolation.commit_answered(gid, (*run, *branch), &self.call.resource, &ack);
        }
        execution.isolation.admission().acked(*run);
        execution.isolation.database_locks().acked(gid, *run, *branch, &ack);
        execution.runs.send(gid, Input::Acked { run: *run, branch: *branch, ack, took_ms });
    }
}

impl Drop for AckOnce<'_> {
    fn drop(&mut self) {
        if !self.sent {
            self.give(Ack::Unknown("the call was stopped before it answered".into()));
        }
    }
}
