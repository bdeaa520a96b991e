//! A transaction at its coordinator: two-phase commit with presumed abort, extended by the steps of
//! sagas and by two commit protocols that survive the loss of the coordinator.
//!
//! # States
//!
//! Names with a capital are records in the log; the others are states.
//!
//! ```text
//!            request
//!               │ Begun, if it has a plan
//!               ▼
//!            running     steps are done (Done), and branches prepare and vote
//!               │
//!     ┌─────────┴───────────────────┐
//!     │ all vote yes                │ a vote no, a timeout, the caller's abort
//!     │ Decided(commit)             │ Decided(abort)
//!     ▼                             ▼
//! committing                     aborting
//!     │ branches commit,            │ branches roll back,
//!     │ deliveries are made         │ steps are undone, the last one first
//!     │ Finished                    │ Finished
//!     ▼                             ▼
//! committed                      aborted
//!
//! any state after Decided ── Heuristic or Found ──▶ mixed, which needs an operator
//! ```
//!
//! In plain two-phase commit nothing is recorded before the decision, so a crash means abort, by
//! presumption (R*, section 3.1). A single branch or a commit protocol may decide in the
//! coordinator's place; the run is `deciding` meanwhile. The rules follow Mohan, Lindsay and
//! Obermarck 1986 ("R*"), and Gray and Lamport 2006.
//!
//! # Where to read
//!
//! `Transition::dispatch` below passes each input to its handler. For plain two-phase commit, read
//! `begin.rs`, `decide/votes.rs`, `decide.rs` and `finish.rs`. Each phase's file begins with what
//! the phase does, what it records, and what must hold.
//!
//! | module | subject |
//! |---|---|
//! | `begin` | phase 1: a request begins a run, and branches are added to it |
//! | `steps` | phase 2: the steps of a plan, with their conditions, waits and items |
//! | `decide` | phase 3: votes, the decision, Paxos commit and three-phase commit |
//! | `finish` | phase 4: the branches apply the decision |
//! | `recover` | continuing after a crash, or after a loss of data |
//! | `commands` | commit, abort, and the commands of operators |
//! | `state` | the records, the saved state and the live state |
//! | `views` | what lists, operators and traces show |
//! | `inputs`, `effects` | the interface to the driver |
//! | `transition`, `callers`, `retries` | helpers that all phases share |
//!
//! # Terms
//!
//! * The *gid* names a transaction. A *run* is one execution of it, with an id that is never
//!   reused.
//! * A *branch* is the work at one resource. It prepares and votes, or is a *step* (done before the
//!   decision, and undone after an abort), or a *delivery* (made after the decision). A
//!   *reservation* is a branch that prepares at a service.
//! * A [*plan*](crate::plan) orders the branches of a run that is more than a set of plain
//!   prepares.
//! * The *driver* runs the machine: it writes the records, carries out the effects, and supplies
//!   the inputs.
//! * A record is *forced* if effects wait for its sync, and *lazy* otherwise; see
//!   [`machine`](crate::machine).
//! * A branch is *stuck* if it needs an operator. A run is *mixed* if a branch has ended against
//!   the decision.
//! * [`Known`] is the saved state of a run, and [`Live`] the state that a crash loses.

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
    erase::ErasedRun,
    restart_saga::{NextTry, RestartRefusal},
};
pub use decide::conflict_retry::ConflictRetry;
pub use effects::{Answer, Effect};
pub use finish::unused_signals::RecordedSignal;
pub use inputs::{AckWhen, Begin, Branch, Index, Input, Timer};
pub use state::{
    evicted::Evicted,
    failures::CallFailure,
    history::{BranchHistory, Skip, Wait, WaitsFor},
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
    pause::{PauseChange, PauseFacts},
    responses::Response,
    signals::{Late, Receipt},
};
pub use views::branch_state::{BranchState, NotDone};

use alloc::vec::Vec;

use self::transition::Transition;
use crate::machine::{Machine, Misfit, Output, Summary};

/// The state machine of a transaction. The driver keeps one state for each gid.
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
        transition.dispatch(input, before);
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

    fn is_snapshot(record: &Record) -> bool {
        matches!(record, Record::Erased { .. })
    }

    /// A transaction's stream is short, and needs none.
    fn snapshot(_: &Saved) -> Option<Record> {
        None
    }
}

impl Transition<'_> {
    /// Passes an input to its handler. The records of this step will begin at `first_record`.
    fn dispatch(&mut self, input: Input, first_record: usize) {
        match input {
            // Requests of callers and operators.
            Input::Begin(begin) => self.on_begin(begin),
            Input::LeaveQueue { run, now_ms } => self.on_leave_queue(run, now_ms),
            Input::HasSlot { now_ms } => self.on_has_slot(now_ms),
            Input::Await { request, ack } => self.on_await(request, ack),
            Input::Leased(decision) => self.on_leased_decision(*decision),
            Input::Add { request, branch } => self.on_add_branch(request, branch, None),
            Input::AddWith { request, branch, rules } => {
                self.on_add_branch(request, branch, Some(*rules))
            }
            Input::Command { request, command, reason } => {
                self.on_command(request, command, reason)
            }

            // Calls of services, and the rules of branches.
            Input::Answered { run, branch, reply, took_ms } => {
                self.on_do_response(run, branch, reply, took_ms)
            }
            Input::AnsweredInPart { run, branch, output, detail, took_ms } => {
                self.on_unusable_output(run, branch, (output, &detail), took_ms)
            }
            Input::ItemAnswered { run, branch, item, reply, took_ms } => {
                self.on_item_response(run, branch, item, reply, took_ms)
            }
            Input::Accepted { run, branch, undo, now_ms } => {
                self.on_call_accepted(run, branch, undo, now_ms)
            }
            Input::Queued { run, branch, reason } => self.on_call_queued(run, branch, reason),
            Input::Responded { run, branch, response } => {
                self.on_response_details(run, branch, *response)
            }
            Input::Failed { run, failure } => self.on_attempt_failed(run, failure),
            Input::SaveFailures => self.save_failures(first_record),
            Input::Checked { run, branch, verdict } => self.on_rule_verdict(run, branch, verdict),

            // Votes and the decision.
            Input::Returned { run, branch, output } => self.on_sql_output(run, branch, output),
            Input::Voted { run, branch, vote, tried } => self.on_vote(run, branch, vote, tried),
            Input::AskedBack { run, reply } => self.on_ask_response(run, reply),
            Input::Received { message } => self.on_peer_message(&message),

            // Finishing, and findings after the end.
            Input::Acked { run, branch, ack, took_ms } => {
                if !self.take_rollback_ack(run, branch, &ack) {
                    self.on_decision_ack(run, branch, ack, took_ms);
                }
            }
            Input::Inquired { request, run } => self.on_inquiry(request, run),
            Input::LateResult { run, branch, item, attempt } => {
                self.on_late_result(run, branch, item, attempt)
            }
            Input::Seen { run, branch, committed, detail } => {
                self.on_outcome_observed(run, branch, committed, detail)
            }

            // Timers.
            Input::Fired(Timer::Votes(run)) => self.on_vote_timeout(run),
            Input::Fired(Timer::Retry(run, branch)) => self.on_retry_timer(run, branch),
            Input::Fired(Timer::Lead(run)) => self.on_protocol_timeout(run),
            Input::Fired(timer @ (Timer::Deadline(run) | Timer::ExtendedDeadline(run, _))) => {
                if self.deadline_timer(run) == timer {
                    self.on_deadline(run);
                }
            }
            Input::Fired(Timer::Due(run, branch, round)) => self.on_wait_timer(run, branch, round),
        }
    }
}

/// Converts a position in a list of branches.
fn index(branch: usize) -> Index {
    Index::try_from(branch).expect("at most BRANCHES_MAX branches, checked by the caller")
}

/// The indices of all branches.
fn indices(known: &Known) -> impl Iterator<Item = Index> + use<> {
    (0..known.branches.len()).map(index)
}
