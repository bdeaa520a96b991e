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
mod callers;
mod commands;
mod decide;
mod effects;
mod finish;
mod inputs;
mod recover;
mod retries;
mod state;
mod steps;
mod transition;
mod views;

pub use begin::{joins::CommitRequest, leased::LeasedDecision};
pub use callers::{WAITERS_MAX, WAITS_BRIEFLY_MS};
pub use commands::{
    Command,
    restart_saga::{NextTry, RestartRefusal},
};
pub use decide::conflict_retry::{Again, ConflictRetry};
pub use effects::{Answer, Effect};
pub use inputs::{AckWhen, Begin, Branch, Index, Input, Timer};
pub use state::{
    evicted::Evicted,
    failures::CallFailure,
    history::{BranchHistory, Course, Skip, Wait, WaitsFor},
    items::{ItemEnd, ItemIndex, ItemState, Items},
    live::{Activity, Lead, Live, Progress},
    record_parts::{Case, CaseBranch, Decision, Reason, Tried, Voted},
    records::Record,
    saved::{Fate, Known, KnownBranch, Saved},
    voting::{Voter, Voting},
};
pub use steps::{
    backlog::QueuedFor,
    item_calls::{Item, ItemCalls},
    responses::Response,
    signals::{Late, Receipt},
};
pub use views::branch_state::{BranchState, NotDone};

use alloc::vec::Vec;

use self::transition::Transition;
use crate::machine::{Machine, Misfit, Output, Summary};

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
        let mut transition = Transition { known: saved.known.as_ref(), live, out };
        match input {
            Input::Begin(begin) => transition.on_begin(begin),
            Input::Leased(decision) => transition.on_leased_decision(*decision),
            Input::Voted { run, branch, vote, tried } => {
                transition.on_vote(run, branch, vote, tried);
            }
            Input::Acked { run, branch, ack, .. }
                if transition.take_rollback_ack(run, branch, &ack) => {}
            Input::Acked { run, branch, ack, took_ms } => {
                transition.on_decision_ack(run, branch, ack, took_ms)
            }
            Input::Answered { run, branch, reply, took_ms } => {
                transition.on_do_response(run, branch, reply, took_ms);
            }
            Input::AskedBack { run, reply } => transition.on_ask_response(run, reply),
            Input::Fired(Timer::Votes(run)) => transition.on_vote_timeout(run),
            Input::Fired(Timer::Retry(run, branch)) => transition.on_retry_timer(run, branch),
            Input::Fired(Timer::Lead(run)) => transition.on_protocol_timeout(run),
            Input::Fired(Timer::Deadline(run)) => transition.on_deadline(run),
            Input::Received { message } => transition.on_peer_message(&message),
            Input::Inquired { request, run } => transition.on_inquiry(request, run),
            Input::Command { request, command, reason } => {
                transition.on_command(request, command, reason)
            }
            Input::Add { request, branch } => transition.on_add_branch(request, branch, None),
            Input::AddWith { request, branch, rules } => {
                transition.on_add_branch(request, branch, Some(*rules))
            }
            Input::Checked { run, branch, verdict } => {
                transition.on_rule_verdict(run, branch, verdict)
            }
            Input::Accepted { run, branch, undo, now_ms } => {
                transition.on_call_accepted(run, branch, undo, now_ms);
            }
            Input::Returned { run, branch, output } => {
                transition.on_sql_output(run, branch, output)
            }
            Input::Responded { run, branch, response } => {
                transition.on_response_details(run, branch, *response)
            }
            Input::ItemAnswered { run, branch, item, reply, took_ms } => {
                transition.on_item_response(run, branch, item, reply, took_ms);
            }
            Input::Fired(Timer::Due(run, branch, round)) => {
                transition.on_wait_timer(run, branch, round)
            }
            Input::Queued { run, branch, reason } => transition.on_call_queued(run, branch, reason),
            Input::LateResult { run, branch, item, attempt } => {
                transition.on_late_result(run, branch, item, attempt);
            }
            Input::Seen { run, branch, committed, detail } => {
                transition.on_outcome_observed(run, branch, committed, detail);
            }
            Input::Failed { run, failure } => transition.on_attempt_failed(run, failure),
            Input::SaveFailures => transition.save_failures(before),
        }
        transition.save_failures_with_result(before);
        let has_callers = !transition.live.waiters.is_empty() || !transition.live.adders.is_empty();
        if let Some(known) = transition.run_with_rules().filter(|_| has_callers) {
            let after = known.after_records(&transition.out.records()[before..]);
            transition.answer_callers_of_long_wait(&after);
        }
    }

    fn check(saved: &Saved, record: &Record) -> Result<(), Misfit> {
        saved.check(record)
    }

    fn apply(saved: &mut Saved, record: &Record) {
        saved.apply(record);
    }

    fn restart(saved: &Saved, live: &mut Live, out: &mut Output<Self>) {
        let mut transition = Transition { known: saved.known.as_ref(), live, out };
        transition.resume_protocol();
        transition.resume_plan();
        transition.send_decision_to_all();
        // The log may end between the record of the last branch or item, and `Finished`.
        if let Some(known) = transition.run_with_rules().filter(|known| known.decision.is_some()) {
            transition.finish_if_all_applied(known);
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

fn index(branch: usize) -> Index {
    Index::try_from(branch).expect("at most BRANCHES_MAX branches, checked by the caller")
}

fn indices(known: &Known) -> impl Iterator<Item = Index> + use<> {
    (0..known.branches.len()).map(index)
}
