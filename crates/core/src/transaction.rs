//! A transaction at its coordinator: two-phase commit with presumed abort, and two commit protocols
//! that survive the loss of the coordinator.
//!
//! ```text
//!            all yes                 sync                     all acknowledged
//! preparing ─────────▶ Decided(commit) ─▶ committing ───────────────────▶ Finished
//!     │ no, lost, timeout, caller                │ found rolled back
//!     ▼                                          ▼
//! Decided(abort) ─▶ aborting ─▶ Finished       mixed: waits for an operator
//! ```
//!
//! A database may lose a committed branch in a fail-over or a restore. When that is found, `Found`
//! opens the transaction again, as mixed, and `Rerun` runs the lost branch once more.
//!
//! With a [commit protocol](crate::protocol) several processes take part in the decision:
//!
//! ```text
//! paxos        Begun ─▶ preparing ── all yes ──▶ Accepted (as acceptor 0) ─┬─ F + 1 ─▶ Decided
//!                           └─ lost, timeout, restart ─▶ Claimed (leader) ─┘
//! three-phase  preparing ── all yes ─▶ PreCommitted ── acknowledged, or dead ─▶ Decided(commit)
//!                                           └─ restart: asks the members ─────▶ Decided(either)
//! ```
//!
//! With a [plan](crate::plan), steps are done before the decision, and deliveries after it:
//!
//! ```text
//! Begun ─▶ running ── each step: Done, then the next ── prepare ─▶ Decided(commit) ─▶ deliver
//!             └─ refused, no tries left, deadline, caller ─▶ Decided(abort) ─▶ undo, last first
//! ```
//!
//! A branch with [rules](crate::rules) may be skipped or wait (`turns`, `signals`), get its result
//! later (`replies`), be called for each of its items (`item_calls`), have a fallback (`refusals`),
//! or bar the way back (`no_return`). A call may be queued (`backlog`), a step may wait for an
//! operator (`pause`), and a worker's attempt may end after its undo (`late`). The last failure of
//! each call is kept (`failures`), and an aborted saga may get another try (`restart`).
//!
//! Rules, with their sources (Mohan, Lindsay, Obermarck 1986, "R*"; Gray and Lamport 2006):
//!
//! * Nothing is recorded before the branches prepare. A crash then means abort, by presumption (R*,
//!   section 3.1).
//! * `Decided` is forced. Its sync is the commit point: no `Commit` leaves before it (R*, 2).
//! * An abort is recorded too, and before a caller gets that answer: the answer for a gid never
//!   changes. R* does not record it, but it has no callers that ask twice.
//! * An inquiry is answered "abort" only when commit is impossible: never while votes are awaited.
//! * The decision is sent to every branch that may be prepared, until each is *proved* finished.
//!   Only then `Finished` is recorded. It is lazy, since losing it only means sending the decision
//!   again (R*, 3.1: the end record need not be forced).
//! * Read-only branches drop out (R*, 3.2). A read-only transaction is recorded all the same, so
//!   that its gid keeps its answer.
//! * A transaction of one branch that can prove its outcome commits in one phase. `Delegated` is
//!   forced first, so that after a crash the branch is asked for its outcome, and never run again.
//! * A branch that its application prepares may be prepared as soon as it is added: see `session`.
//! * A run under a leased name may be decided before the node hears of it: see `leased`.
//! * Other services may add branches with a ticket: see `joins`.
//! * After a collision with others (a deadlock, a lock wait) the run is rolled back, and the
//!   transaction runs again under another run id, as long as nothing is recorded: see `again`.
//! * A run with a commit protocol is never delegated, held or read-only. Its coordinator aborts it
//!   alone only when no member can have committed it: after a vote no, or, in three-phase commit,
//!   before `PreCommitted`. Paxos commit with F = 0 is two-phase commit: no other process can
//!   decide, and none of this applies.

mod begin;
mod commands;
mod decide;
mod effects;
mod finish;
mod inputs;
mod recover;
mod state;
mod steps;
mod views;

pub use begin::{joins::CommitRequest, leased::LeasedDecision};
pub use commands::{
    Command,
    restart_saga::{NextTry, RestartRefusal},
};
pub use decide::conflict_retry::Again;
pub use effects::{Answer, Effect};
pub use inputs::{
    AckWhen, Begin, Branch, Case, CaseBranch, Decision, Index, Input, Reason, Timer, Tried, Voted,
};
pub use state::{
    evicted::Evicted,
    failures::Failure,
    history::{Course, Skip, Wait, WaitsFor},
    items::{ItemEnd, ItemIndex, ItemState, Items},
    live::{Activity, Lead, Live, Progress, Voter, Voting},
    records::Record,
    saved::{Fate, Known, KnownBranch, Saved},
};
pub use steps::{
    backlog::QueuedFor,
    branch_rules::WAITS_BRIEFLY_MS,
    item_calls::{Item, ItemCalls},
    responses::Response,
    signals::{Late, Receipt},
};
pub use views::branch_state::{BranchState, NotDone};

use alloc::{format, string::String, vec::Vec};

use crate::{
    id::{RequestId, RunId},
    machine::{Machine, Misfit, Output, Summary},
    plan::Kind,
    protocol::Algorithm,
    vote::{Cause, Vote},
};

/// Most callers that may wait for one transaction.
pub const WAITERS_MAX: usize = 256;

/// The machine. One for each gid.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transaction;

impl Machine for Transaction {
    type Saved = Saved;
    type Live = Live;
    type Evicted = Evicted;
    type Input = Input;
    type Timer = Timer;
    type Record = Record;
    type Effect = Effect;

    fn step(saved: &Saved, live: &mut Live, input: Input, out: &mut Output<Self>) {
        let before = out.records().len();
        let mut step = Step { known: saved.known.as_ref(), live, out };
        match input {
            Input::Begin(begin) => step.begin(begin),
            Input::Leased(brought) => step.leased_decision(*brought),
            Input::Voted { run, branch, vote, tried } => {
                step.prepared(run, branch, vote, tried);
            }
            Input::Acked { run, branch, ack, .. } if step.took_back(run, branch, &ack) => {}
            Input::Acked { run, branch, ack, took_ms } => step.acked(run, branch, ack, took_ms),
            Input::Answered { run, branch, reply, took_ms } => {
                step.answered(run, branch, reply, took_ms);
            }
            Input::AskedBack { run, reply } => step.asked_back(run, reply),
            Input::Fired(Timer::Votes(run)) => step.votes_timed_out(run),
            Input::Fired(Timer::Retry(run, branch)) => step.retry(run, branch),
            Input::Fired(Timer::Lead(run)) => step.lead_timed_out(run),
            Input::Fired(Timer::Deadline(run)) => step.deadline_over(run),
            Input::Received { message } => step.received(&message),
            Input::Inquired { request, run } => step.inquired(request, run),
            Input::Command { request, command, reason } => step.command(request, command, reason),
            Input::Add { request, branch } => step.add(request, branch, None),
            Input::AddWith { request, branch, rules } => step.add(request, branch, Some(*rules)),
            Input::Checked { run, branch, verdict } => step.checked(run, branch, verdict),
            Input::Accepted { run, branch, undo, now_ms } => {
                step.accepted(run, branch, undo, now_ms);
            }
            Input::Returned { run, branch, output } => step.returned(run, branch, output),
            Input::Responded { run, branch, response } => step.responded(run, branch, *response),
            Input::ItemAnswered { run, branch, item, reply, took_ms } => {
                step.item_answered(run, (branch, item), reply, took_ms);
            }
            Input::Fired(Timer::Due(run, branch, round)) => step.due(run, branch, round),
            Input::Queued { run, branch, reason } => step.call_queued(run, branch, reason),
            Input::LateResult { run, branch, item, attempt } => {
                step.late_result(run, (branch, item), attempt);
            }
            Input::Seen { run, branch, committed, detail } => {
                step.seen(run, branch, committed, detail);
            }
            Input::Failed { run, failure } => step.count_failure(run, failure),
            Input::SaveFailures => step.save_failures(before),
        }
        step.save_failures_with_result(before);
        let has_callers = !step.live.waiters.is_empty() || !step.live.adders.is_empty();
        if let Some(known) = step.ruled().filter(|_| has_callers) {
            let after = known.after(&step.out.records()[before..]);
            step.release_callers(&after);
        }
    }

    fn check(saved: &Saved, record: &Record) -> Result<(), Misfit> {
        saved.check(record)
    }

    fn apply(saved: &mut Saved, record: &Record) {
        saved.apply(record);
    }

    fn restart(saved: &Saved, live: &mut Live, out: &mut Output<Self>) {
        let mut step = Step { known: saved.known.as_ref(), live, out };
        step.lead_again();
        step.resume();
        step.tell_all();
        // The log may end between the record of the last branch or item, and `Finished`.
        if let Some(known) = step.ruled().filter(|known| known.decision.is_some()) {
            step.finish_if_all_told(known);
        }
    }

    fn is_open(saved: &Saved) -> bool {
        saved.known.as_ref().is_some_and(|known| !known.finished)
    }

    fn is_idle(live: &Live) -> bool {
        live.voting.is_none() && live.lead.is_none() && live.waiters.is_empty()
    }

    fn evict(saved: &Saved, live: &Live) -> Option<Evicted> {
        Evicted::of(saved, live)
    }

    fn restore(saved: &Saved, evicted: Evicted) -> Live {
        evicted.restore(saved)
    }

    fn summary(saved: &Saved) -> Summary {
        saved.summary()
    }

    fn alias(saved: &Saved) -> Option<&str> {
        saved.known.as_ref()?.plan.as_ref()?.terms.trace_id()
    }

    fn queued(saved: &Saved) -> Option<Vec<crate::machine::Queued>> {
        saved.known.as_ref()?.queued()
    }

    /// None: a transaction's stream is short.
    fn snapshot(_: &Saved) -> Option<Record> {
        None
    }
}

/// One step: the saved state before it, the live state, and the output.
struct Step<'a> {
    known: Option<&'a Known>,
    live: &'a mut Live,
    out: &'a mut Output<Transaction>,
}

/// Until the decision.
impl Step<'_> {
    fn begin(&mut self, begin: Begin) {
        let before = self.known.map(|known| &known.fingerprint);
        let before = before.or(self.live.voting.as_ref().map(|voting| &voting.fingerprint));
        // The repeats of a leased run have its own id.
        if before.is_some() && !begin.run.is_leased() {
            self.out.effect(Effect::Close { run: begin.run });
        }
        match before {
            Some(before) if *before != begin.fingerprint => {
                self.reply(begin.request, Answer::OtherContent);
            }
            Some(_) if self.live.voting.as_ref().is_some_and(Voting::is_held) => {
                self.reply(begin.request, Answer::Held);
            }
            Some(_) => self.attend(begin.request, begin.ack),
            None => self.start(begin),
        }
    }

    fn start(&mut self, begin: Begin) {
        let voting = Voting::new(&begin);
        if voting.plan.is_some() {
            return self.begin_plan(voting, begin.request, begin.ack);
        }
        if voting.is_paxos() {
            self.begin_ballot_0(&voting);
        }
        self.live.waiters.push((begin.request, begin.ack));
        if !voting.is_at_once() {
            self.start_in_order(voting);
            return self.arm(Timer::Votes(begin.run), begin.timeout_ms);
        }
        for (branch, spec) in begin.branches.into_iter().enumerate() {
            self.out.effect(Effect::Prepare {
                run: begin.run,
                branch: index(branch),
                resource: spec.resource,
                work: spec.planned.work,
                one_phase: voting.one_phase,
                within_ms: begin.timeout_ms,
                protocol: voting.protocol.clone(),
                context: None,
            });
        }
        self.live.voting = Some(voting);
        self.arm(Timer::Votes(begin.run), begin.timeout_ms);
    }

    /// Answers the caller if its answer is known; otherwise the caller waits.
    fn attend(&mut self, request: RequestId, ack: AckWhen) {
        let answer = match self.known {
            Some(known) if known.is_mixed() => Some(Answer::Mixed),
            Some(Known { decision: Some(Decision::Abort(reason)), .. }) => {
                Some(Answer::Aborted(reason.clone()))
            }
            Some(known @ Known { decision: Some(Decision::Commit), finished, .. }) => {
                let is_early = match ack {
                    AckWhen::Decided => true,
                    AckWhen::PreparedApplied => self.are_prepared_told(known),
                    AckWhen::Applied => false,
                };
                (*finished || is_early).then_some(Answer::Committed)
            }
            Some(Known { decision: None, .. }) | None => None,
        };
        let is_stuck = || self.known.is_some_and(Known::has_stuck_branch);
        match answer {
            Some(answer) => self.reply(request, answer),
            None if is_stuck() => self.reply(request, Answer::Stuck),
            None if self.live.waiters.len() >= WAITERS_MAX => self.reply(request, Answer::Busy),
            None => self.live.waiters.push((request, ack)),
        }
    }

    fn voted(&mut self, run: RunId, branch: Index, vote: Vote) {
        let Some(voting) = self.voting(run).filter(|voting| !voting.is_taken_back()) else {
            return;
        };
        let Some(Voter { name, vote: slot @ None, .. }) =
            voting.branches.get_mut(usize::from(branch))
        else {
            return;
        };
        *slot = Some(vote.clone());
        match vote {
            // A vote no is durable, so the branch never joins ballot 0: only "aborted" can be
            // chosen.
            Vote::No(refusal) => {
                let reason = Reason { branch: Some(name.clone()), refusal };
                if !self.take_back(&reason) {
                    self.decide(Decision::Abort(reason));
                }
            }
            Vote::Lost(refusal) => {
                let reason = Reason { branch: Some(name.clone()), refusal };
                if !self.take_back(&reason) {
                    self.give_up(reason);
                }
            }
            Vote::Yes(_) | Vote::ReadOnly => self.go_on(),
        }
    }

    /// After a vote yes, or the caller's `:commit`: decides, waits for the caller, or starts the
    /// next branches.
    fn go_on(&mut self) {
        let Some(voting) = &self.live.voting else { return };
        if voting.is_held() {
            let hold = voting.plan.as_ref().filter(|_| voting.hold && !voting.open);
            let hold = hold.map(|plan| (Timer::Votes(voting.run), plan.terms.timeout_ms));
            if let Some((timer, after_ms)) = hold {
                self.arm(timer, after_ms);
            }
            for (request, _) in core::mem::take(&mut self.live.waiters) {
                self.reply(request, Answer::Held);
            }
        } else if voting.is_unanimous() && !voting.open {
            self.all_voted_yes();
        } else {
            self.take_turns();
        }
    }

    fn all_voted_yes(&mut self) {
        let protocol = self.live.voting.as_ref().and_then(|voting| voting.protocol.clone());
        match protocol {
            Some(protocol) if protocol.algorithm == Algorithm::Paxos => {
                return self.accept_votes(&protocol);
            }
            Some(protocol) => return self.precommit(protocol),
            None => {}
        }
        let delegate = self.live.voting.as_ref().is_some_and(|voting| {
            voting.one_phase && matches!(voting.branches[0].vote, Some(Vote::Yes(_)))
        });
        if delegate {
            self.delegate();
        } else {
            self.commit_after_checks();
        }
    }

    fn votes_timed_out(&mut self, run: RunId) {
        let Live { voting, progress, .. } = &*self.live;
        let Some(voting) = voting.as_ref().filter(|voting| voting.first_run() == run) else {
            return;
        };
        if let Some(reason) = voting.refused_before(progress) {
            return self.give_up(reason.clone());
        }
        if voting.is_paxos() && voting.is_unanimous() {
            // The acceptors have the votes, and the timer `Lead` is running.
            return;
        }
        // Steps have a time limit of their own.
        let prepares = |at: &Index| voting.kind(*at) == Kind::Prepare;
        let late: Vec<_> = voting.late(progress).filter(prepares).collect();
        let reason = match late.first() {
            None if voting.plan.is_some() && !voting.is_held() => return,
            Some(first) => Reason::own(
                Some(voting.branches[usize::from(*first)].name.clone()),
                "vote_timeout",
                format!(
                    "not all voted in time{}; {}",
                    voting.runs_before(),
                    voting.waited_for(&late, progress)
                ),
                Cause::Passing,
            ),
            None => Reason::own(
                None,
                "hold_timeout",
                String::from("held, and neither committed nor aborted in time"),
                Cause::Passing,
            ),
        };
        self.give_up(reason);
    }

    /// Aborts an undecided run: at once, unless others may have committed it already.
    fn give_up(&mut self, reason: Reason) {
        if self.past_no_return().is_some() {
            return;
        }
        if self.live.voting.as_ref().is_some_and(Voting::is_paxos) {
            self.lead_to_abort(reason);
        } else {
            self.decide(Decision::Abort(reason));
        }
    }
}

/// Helpers for all parts.
impl Step<'_> {
    fn voting(&mut self, run: RunId) -> Option<&mut Voting> {
        self.live.voting.as_mut().filter(|voting| voting.run == run)
    }

    fn reply(&mut self, request: RequestId, answer: Answer) {
        self.out.effect(Effect::Reply { request, answer });
    }

    fn arm(&mut self, timer: Timer, after_ms: u64) {
        self.out.effect(Effect::Arm { timer, after_ms });
    }
}

fn index(branch: usize) -> Index {
    Index::try_from(branch).expect("at most BRANCHES_MAX branches, checked by the caller")
}

fn indices(known: &Known) -> impl Iterator<Item = Index> + use<> {
    (0..known.branches.len()).map(index)
}
