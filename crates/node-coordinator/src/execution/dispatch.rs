//! Hands each effect of the transaction machines to the code that carries it out: it calls
//! participants, answers callers, and arms timers. The partition calls this on its own thread with
//! the effects of each turn (a batch of inputs), when their records allow them to leave. That
//! thread serves all transactions and must not wait, so every call to a participant is a task of
//! its own.

mod timers;

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::Duration,
};

use handfast_core::{
    id::{RequestId, RunId},
    plan::{CallContext, Verb},
    transaction::{Answer, Decision, Effect, Index, Input, Item, Known, Transaction},
    vote::{Ack, Proof},
};
use handfast_log::Position;
use handfast_node_base::platform::partition_host::Partition;
use handfast_runtime::{Effects, stop_point};
use parking_lot::Mutex;
use tokio::{runtime::Handle, sync::oneshot};

use super::{
    Execution,
    branches::{BranchCall, PrepareTask},
    call_queue::CallQueue,
    calls::{self, CallRequest},
    gathered_commits::GatheredCommits,
    ordered,
    verdicts::{Check, Checks},
};
use crate::{
    isolation::WriteWaitingForCut,
    model::{Filling, refusal, unasked},
    runs::{ResponseDetail, ViewWithAttempts, loss},
    telemetry::{Outcome, StuckLog},
};

/// The running prepares, so that an abort can stop them first.
type Prepares = Arc<Mutex<HashMap<(RunId, Index), PrepareTask>>>;

/// The function that the partition's thread calls with the effects of each turn. It blocks until
/// effects may leave, and never again: every call is a task of its own.
///
/// `decided_at` sorts the ordered deliveries of the first turn, which recovery started, into the
/// order in which they entered their queues.
pub(crate) fn dispatcher(
    execution: Arc<Execution>,
    decided_at: HashMap<(Arc<str>, Index), Position>,
) -> impl FnMut(&mut Partition<Transaction>, Effects<Transaction>) + Send + 'static {
    let runtime = Handle::current();
    let prepares = Prepares::default();
    let mut stuck_log = StuckLog::default();
    let mut recovered = Some(decided_at);
    let checks = Checks::new();
    let mut gathered = GatheredCommits::default();
    move |partition, mut effects| {
        execution.effects_allowed.wait();
        let execution = &execution;
        let _entered = runtime.enter();
        if let Some(decided_at) = recovered.take() {
            effects.sort_by_key(|(gid, effect)| match effect {
                Effect::Call { verb: Verb::Deliver, branch, .. }
                | Effect::Check { branch, .. }
                | Effect::KeepPlace { branch, .. }
                    if !decided_at.is_empty() =>
                {
                    decided_at.get(&(Arc::clone(gid), *branch)).copied()
                }
                _ => None,
            });
        }
        execution.adopt_leased(&effects);
        stuck_log.follow(partition.blocks(), |run| execution.runs.table().gid(run).is_some());
        execution.runs.recorded().follow(partition, &effects);
        execution.isolation.database_locks().follow(partition, &effects);
        execution
            .telemetry
            .spans()
            .follow(partition, &effects, |gid, saved, live| execution.view(gid, saved, live));
        let prepares = &prepares;
        let checks = &checks;
        let stuck_log = &mut stuck_log;
        let told = None;
        let commands = Vec::new();
        let held = execution.isolation.enter_gates(partition, &effects);
        let mut turn = Turn {
            execution,
            prepares,
            checks,
            gathered: &mut gathered,
            partition,
            stuck_log,
            told,
            commands,
            held,
        };
        for (gid, effect) in effects {
            turn.dispatch(gid, effect);
        }
        turn.answer_commands();
    }
}

/// Carries out the effects of one turn.
struct Turn<'a> {
    execution: &'a Arc<Execution>,
    prepares: &'a Prepares,
    checks: &'a Checks,
    gathered: &'a mut GatheredCommits,
    partition: &'a mut Partition<Transaction>,
    stuck_log: &'a mut StuckLog,
    /// The last outcome that a caller got.
    told: Option<(Arc<str>, Outcome)>,
    /// Answers that contain the full state of a transaction. They wait until the turn's other
    /// effects have left, so that they show the calls that run now.
    commands: Vec<(Arc<str>, RequestId, Answer)>,
    /// The branches whose calls wait until a cut (consistent snapshot) has opened.
    held: BTreeMap<(RunId, Index), WriteWaitingForCut>,
}

impl Turn<'_> {
    fn dispatch(&mut self, gid: Arc<str>, effect: Effect) {
        match effect {
            Effect::Reply { request, answer } => self.reply(gid, request, answer),
            Effect::Arm { timer, after_ms } => self.arm_after(gid, timer, after_ms),
            Effect::ArmAt { timer, at_ms } => self.arm_at(gid, timer, at_ms),
            Effect::Again { run, next } => {
                let machine = self.partition.machine(&gid);
                let voting = machine.and_then(|(_, live)| live.voting.as_ref());
                self.execution.isolation.again((run, next), voting);
            }
            Effect::Recall { run } => {
                self.decided(run, Outcome::Aborted);
                self.execution.resources.all_workers().for_each(|workers| workers.recall(&gid));
                CallQueue::recall(self.execution, run);
                self.execution.recall_throttled(&gid);
            }
            Effect::Close { run } => self.close(&gid, run),
            Effect::Alarm { run, branch, detail } => {
                self.execution.runs.table().open_again(run, &gid);
                self.execution.isolation.database_locks().restore(
                    self.partition,
                    &gid,
                    Some(branch),
                );
                self.execution.telemetry.metrics().heuristic();
                tracing::error!(
                    gid = &*gid,
                    branch,
                    detail,
                    "a branch's outcome differs from the decided or declared outcome"
                );
            }
            Effect::Prepare { .. }
            | Effect::Commit { .. }
            | Effect::Abort { .. }
            | Effect::Rerun { .. } => {
                self.tell_branch(gid, effect);
            }
            Effect::Call { run, branch, resource, verb, within_ms, context } => {
                self.call((gid, run, branch, None), &resource, verb, within_ms, context);
            }
            Effect::CallItem { run, branch, item, resource, verb, within_ms, context } => {
                self.call((gid, run, branch, Some(item)), &resource, verb, within_ms, context);
            }
            Effect::Ask { run, resource, within_ms, context } => {
                self.call((gid, run, 0, None), &resource, Verb::Ask, within_ms, context);
            }
            Effect::Check { run, branch, context } => self.check(gid, run, branch, context),
            Effect::KeepPlace { run, branch, resource, key } => {
                self.execution.reserve_in_order(&resource, &key, &gid, (run, branch));
            }
            Effect::HandOver { run, branch } => self.execution.hand_over_signals(gid, run, branch),
            Effect::Send { to, message } => self.execution.tell(to, message),
        }
    }

    fn reply(&mut self, gid: Arc<str>, request: RequestId, answer: Answer) {
        stop_point::reach("before_reply");
        match &answer {
            Answer::Committed => self.told = Some((Arc::clone(&gid), Outcome::Committed)),
            Answer::Aborted(_) => self.told = Some((Arc::clone(&gid), Outcome::Aborted)),
            Answer::Taken | Answer::Receipt { .. } => self.settle_queues(&gid),
            Answer::Added | Answer::Held | Answer::Waiting => {
                self.execution.isolation.watch_sessions(self.partition, &gid);
            }
            _ => {}
        }
        if tells_outcome(&answer) && self.is_held(&gid) {
            // A caller who opens a transaction would take "recorded" for "open".
            if !self.was_opened(&gid) {
                self.execution.runs.recorded().note(request);
            }
            return self.execution.runs.callers().leave(request);
        }
        let known = match self.execution.runs.callers().wants(request) {
            Some(ResponseDetail::WithTimeline) => {
                return self.commands.push((gid, request, answer));
            }
            Some(ResponseDetail::WithBranches) => self.view_with_branches(&gid),
            Some(ResponseDetail::AnswerOnly) | None => None,
        };
        self.execution.reply(request, answer, known);
    }

    fn known(&self, gid: &str) -> Option<&Known> {
        self.partition.machine(gid)?.0.known.as_ref()
    }

    /// Whether the log may lack newer records of this transaction.
    fn is_held(&self, gid: &str) -> bool {
        self.known(gid).is_some_and(|known| self.execution.runs.loss().holds(gid, known.run))
    }

    /// Whether the transaction was begun with `open`.
    fn was_opened(&self, gid: &str) -> bool {
        self.known(gid).and_then(|known| known.plan.as_ref()).is_some_and(|plan| plan.terms.open)
    }

    /// The current state of a transaction with a plan or with sessions: its caller gets the
    /// branches, too.
    fn view_with_branches(&self, gid: &str) -> Option<ViewWithAttempts> {
        let (saved, live) = self.partition.machine(gid)?;
        saved.known.as_ref().filter(|known| known.plan.is_some() || known.run.is_leased())?;
        let view = self.execution.view(gid, saved, live)?;
        Some(ViewWithAttempts { view, attempts: Vec::new() })
    }

    fn answer_commands(&mut self) {
        for (gid, request, answer) in std::mem::take(&mut self.commands) {
            let machine = self.partition.machine(&gid);
            let known = machine.and_then(|(saved, live)| self.execution.shown(&gid, saved, live));
            self.execution.reply(request, answer, known);
        }
    }

    /// Calls a branch that prepares.
    fn tell_branch(&mut self, gid: Arc<str>, effect: Effect) {
        match effect {
            Effect::Prepare { run, branch, work, .. }
                if self.execution.runs.loss().awaits_retry(&gid, run) =>
            {
                let vote = unasked(&work, refusal("log_lost", loss::HELD));
                self.execution.runs.send(&gid, Input::Voted { run, branch, vote, tried: None });
            }
            Effect::Prepare {
                run,
                branch,
                resource,
                work,
                one_phase,
                within_ms,
                protocol,
                context,
            } => {
                let within = Duration::from_millis(within_ms);
                let voting = || self.partition.machine(&gid)?.1.voting.as_ref();
                let start = self.execution.isolation.start(
                    (&gid, run),
                    (context.as_ref(), within_ms),
                    voting,
                );
                let call = self.branch(gid, run, branch, resource, context);
                // Boxed, because its state is large, and a spawn copies the task ten times.
                let prepare = Box::pin(call.prepare(start, work, one_phase, within, protocol));
                match self.held.remove(&(run, branch)) {
                    None => self.spawn((run, branch), prepare),
                    Some(held) => self.spawn((run, branch), held.then(prepare)),
                }
            }
            Effect::Commit { run, branch, resource, proof, one_phase } => {
                // In one-phase commit, the commit of the branch *is* the decision, if it succeeds.
                match one_phase {
                    true => self.execution.isolation.admission().decided(run),
                    false => self.decided(run, Outcome::Committed),
                }
                self.commit(self.branch(gid, run, branch, resource, None), proof, one_phase);
            }
            // The abort may only result from missing records: the lost part of the log may hold a
            // decision to commit this run.
            Effect::Abort { run, branch, .. } if self.execution.runs.loss().holds(&gid, run) => {
                let ack = Ack::Broken(loss::HELD.into());
                self.execution.runs.send(&gid, Input::Acked { run, branch, ack, took_ms: 0 });
            }
            Effect::Abort { run, branch, resource, proof } => {
                self.abort(self.branch(gid, run, branch, resource, None), proof);
            }
            Effect::Rerun { run, branch, resource, proof, sql, context } => {
                let call = self.branch(gid, run, branch, resource, context);
                self.execution.role.tasks().spawn_unboxed(call.rerun(proof, sql));
            }
            _ => {}
        }
    }

    fn abort(&self, call: BranchCall, proof: Proof) {
        // Without a record this is no decision: the branch is rolled back to run again.
        let known = self.partition.machine(&call.gid).and_then(|it| it.0.known.as_ref());
        let is_session = known.is_some_and(|known| known.is_session(call.branch));
        if known.is_some() {
            self.decided(call.run, Outcome::Aborted);
        }
        let prepare = self.prepares.lock().remove(&(call.run, call.branch));
        self.execution.role.tasks().spawn_unboxed(call.abort(prepare, proof, is_session));
    }

    fn commit(&mut self, call: BranchCall, proof: Proof, one_phase: bool) {
        let tasks = self.execution.role.tasks();
        // A transaction with a plan may hold locks of the node until its marks are found.
        let can_wait =
            call.is_own_commit && self.known(&call.gid).is_some_and(|it| it.plan.is_none());
        let held = self.held.remove(&(call.run, call.branch));
        if can_wait && held.is_none() {
            return self.gathered.add(call, proof);
        }
        match held {
            None => tasks.spawn(call.commit(proof, one_phase)),
            Some(held) => tasks.spawn_unboxed(held.then(Box::pin(call.commit(proof, one_phase)))),
        };
    }

    /// Runs a prepare in a task that an abort can stop.
    fn spawn(&self, branch: (RunId, Index), prepare: impl Future<Output = ()> + Send + 'static) {
        let done = Arc::clone(self.prepares);
        let (is_running, ended) = oneshot::channel();
        // The lock is held over spawn and insert, so that the task cannot remove its entry before
        // it is there.
        let mut running = self.prepares.lock();
        let task = self.execution.role.tasks().spawn_unboxed(async move {
            // Declared first, so that it is dropped after the prepare.
            let _is_running = is_running;
            prepare.await;
            done.lock().remove(&branch);
        });
        running.insert(branch, PrepareTask { task, ended });
    }

    fn branch(
        &self,
        gid: Arc<str>,
        run: RunId,
        branch: Index,
        resource: String,
        context: Option<CallContext>,
    ) -> BranchCall {
        let filling = context.map(|context| Filling::new(self.partition, &gid, context));
        let execution = Arc::clone(self.execution);
        let _pin = self.execution.pin_block(&gid);
        let session = self.known(&gid).filter(|known| known.is_session(branch));
        let name = session.and_then(|known| known.branches.get(usize::from(branch)));
        let own_commits = execution.resources.own_commits();
        let is_own_commit = name.is_some_and(|it| own_commits.is_expected(&gid, &it.name));
        BranchCall { execution, gid, run, branch, resource, filling, is_own_commit, _pin }
    }

    fn call(
        &self,
        (gid, run, branch, item): (Arc<str>, RunId, Index, Option<Item>),
        resource: &str,
        verb: Verb,
        within_ms: u64,
        context: CallContext,
    ) {
        let mut filling = Filling::new(self.partition, &gid, context);
        let is_on_abort = filling.rules(branch).is_some_and(|rules| rules.on_abort);
        match verb {
            Verb::Undo | Verb::Cancel => self.decided(run, Outcome::Aborted),
            Verb::Deliver if is_on_abort => self.decided(run, Outcome::Aborted),
            Verb::Deliver | Verb::Confirm => self.decided(run, Outcome::Committed),
            Verb::Do | Verb::Ask | Verb::Try => {}
        }
        if verb == Verb::Undo || verb != Verb::Ask && is_on_abort || item.is_some() {
            filling = filling.at(self.known(&gid), branch, item);
        }
        if verb == Verb::Do {
            filling.spread_retries(self.partition, &gid, branch);
        }
        let known = self.known(&gid);
        let within = Duration::from_millis(within_ms);
        let request = CallRequest::new(gid, known, (run, branch, verb), within, filling);
        calls::call(self.execution, self.partition, resource, request);
    }

    /// Checks the conditions and the time of a branch. An ordered delivery that is not delayed
    /// takes its place now, so that none of a later decision overtakes it meanwhile.
    fn check(&self, gid: Arc<str>, run: RunId, branch: Index, context: CallContext) {
        let filling =
            Filling::new(self.partition, &gid, context).at(self.known(&gid), branch, None);
        let is_delayed = filling.rules(branch).is_some_and(|rules| rules.time.is_some());
        let is_due = !is_delayed && !filling.is_delivery_before_commit(branch);
        let key = filling.calls(branch).and_then(ordered::key).filter(|_| is_due);
        let queued_at = key.and_then(|key| {
            let known = self.partition.machine(&gid)?.0.known.as_ref()?;
            let name = &known.branches.get(usize::from(branch))?.resource;
            let is_reserved = self.execution.reserve_in_order(name, key, &gid, (run, branch));
            self.execution.resources.get(name).filter(|_| is_reserved).map(Arc::clone)
        });
        self.checks.start(self.execution, Check { gid, run, branch, filling, queued_at });
    }

    fn close(&mut self, gid: &Arc<str>, run: RunId) {
        self.stuck_log.close(run);
        self.execution.isolation.release_locks(self.partition, gid);
        self.execution.runs.loss().closed(self.partition, gid, run);
        let Some(open) = self.execution.forget(run) else { return };
        for armed in open.timers() {
            self.execution.runs.driver().disarm(armed);
        }
        let metrics = self.execution.telemetry.metrics();
        let took = open.is_measured().then(|| open.took());
        let known = self.partition.machine(gid).and_then(|(saved, _)| saved.known.as_ref());
        // A repeated request has a run of its own.
        if let Some(known) = known.filter(|known| known.run == run) {
            metrics.sagas.ended(known, took);
            self.execution.telemetry.note_outcome(gid, known);
            if (0..).take(known.branches.len()).any(|at| known.is_session(at)) {
                self.execution.resources.own_commits().forget(gid);
            }
        }
        let Some(took) = took else { return };
        // If no branch had to be told, the transaction ended with its decision.
        let decided = open.decided();
        if let Some(outcome) = decided.or_else(|| self.outcome(gid)) {
            if decided.is_none() {
                metrics.decided(outcome, took);
            }
            metrics.applied(outcome, took);
        }
    }

    /// The outcome of a transaction of which no branch was told. It is the one that callers got in
    /// the same turn or, if none waited, the one in the log.
    fn outcome(&mut self, gid: &Arc<str>) -> Option<Outcome> {
        if let Some((_, outcome)) = self.told.as_ref().filter(|(told, _)| told == gid) {
            return Some(*outcome);
        }
        match self.partition.look(gid).ok()??.0.known?.decision? {
            Decision::Commit => Some(Outcome::Committed),
            Decision::Abort(_) => Some(Outcome::Aborted),
        }
    }

    fn decided(&self, run: RunId, outcome: Outcome) {
        let (took, may_queue) = self.execution.runs.table().decided(run, outcome);
        if may_queue {
            self.execution.isolation.decided(run);
        }
        if let Some(took) = took {
            self.execution.telemetry.metrics().decided(outcome, took);
        }
    }

    /// A delivery that an operator has resolved, or that has given up its place, must not block the
    /// deliveries behind it.
    fn settle_queues(&self, gid: &Arc<str>) {
        let known = self.partition.machine(gid).and_then(|(saved, _)| saved.known.as_ref());
        let still_waits = |run, branch, key: &str| {
            known.is_some_and(|known| known.run == run && ordered::waits(known, branch, key))
        };
        for resource in self.execution.resources.values() {
            self.execution.settle_order(resource, gid, still_waits);
        }
        self.execution.settle_unconfigured_order(gid, still_waits);
    }
}

/// Whether an answer says how a transaction ended or stands, rather than what became of a request.
fn tells_outcome(answer: &Answer) -> bool {
    !matches!(
        answer,
        Answer::Taken
            | Answer::Receipt { .. }
            | Answer::TooLate(_)
            | Answer::UnknownSignal(_)
            | Answer::OtherContent
            | Answer::Busy
            | Answer::NoSuchTransaction
            | Answer::NoSuchBranch
            | Answer::WrongState(_)
            | Answer::EndsByItself
            | Answer::CallUnderWay
    )
}
