//! Phase 2, for a run with a plan: steps are done, reservations are tried, and all other branches
//! prepare, each in its turn.
//!
//! This file starts the branches whose turn has come, and [`do_results`] handles the services'
//! responses. The phase records `Done` for each step, and ends when all branches have voted or one
//! has failed.
//!
//! What must hold:
//!
//! * The plan is durable before the first call leaves, because services cannot list the calls that
//!   they got.
//! * A step's "done" is its vote. It is durable before any effect leaves that depends on it: the
//!   next step's call, a prepare, the decision, the caller's answer.
//! * A reservation is tried as a step is done, but its "done" is recorded with the decision, as
//!   votes are. The rules for a do and its undo also hold for a try and its cancel.
//! * An abort undoes every step that was begun and not certainly refused (Garcia-Molina and Salem
//!   1987, section 2: the compensating transactions of all that ran). A step is not undone if its
//!   calls never arrived.
//! * A step is undone only after the call under way was answered or given up. A call that was given
//!   up may still arrive, because the network, a proxy or the service's own queue may hold it for
//!   any length of time. So if a service finds nothing to undo, that is final only if no call can
//!   still do the step: one call is known to have done it, or all were answered for good. A
//!   restarted node does not know which calls had left, so it accepts this answer only for steps
//!   that are known to be done.
//!
//! The other modules each add one feature. Those marked * also serve calls after the decision.
//!
//! | module | a branch … |
//! |---|---|
//! | [`branch_rules`] * | has a condition, or waits for a time |
//! | [`signals`] | waits for a signal |
//! | [`later_replies`] * | is accepted by its service, which replies later |
//! | [`responses`] * | has its response recorded, or its result polled |
//! | [`item_calls`] * | is called once for each item of a list |
//! | [`fallbacks`] | is refused, and the run goes on without it |
//! | [`no_return`] | is the point of no return |
//! | [`pause`] * | waits for an operator, and is not called meanwhile |
//! | [`backlog`] * | cannot be called now, so its call is queued |

pub(super) mod backlog;
pub(super) mod branch_rules;
pub(super) mod do_results;
pub(super) mod fallbacks;
pub(super) mod item_calls;
pub(super) mod later_replies;
pub(super) mod no_return;
pub(super) mod pause;
pub(super) mod responses;
pub(super) mod signals;

use alloc::sync::Arc;

use crate::{
    id::RunId,
    plan::{CallContext, Kind, Patience, Plan, Verb},
    transaction::{
        Activity, Effect, Index, Progress, Record, Timer, Voting, transition::Transition,
    },
    vote::JsonText,
};

impl Transition<'_> {
    /// The retry limits that apply to a step or reservation now. Polls have a time limit of their
    /// own and no limit of attempts, because a failed poll says nothing about the work.
    pub(crate) fn retry_limits(&self, plan: &Plan, branch: Index) -> Patience {
        let patience = plan.patience(branch);
        match self.known.and_then(|known| known.polling(branch)) {
            Some(poll) => Patience {
                attempts: None,
                within_ms: Some(poll.within_ms),
                is_within_chosen: true,
                ..patience
            },
            None => patience,
        }
    }

    /// Starts every branch whose turn has come.
    pub(crate) fn start_ready_branches(&mut self) {
        let Some((run, plan)) = self.undecided_plan() else { return self.prepare_next_in_order() };
        self.live.progress.resize(plan.branches.len(), Progress::default());
        for (branch, planned) in (0..).zip(&plan.branches) {
            let is_begun = self.live.progress[usize::from(branch)].is_begun;
            let voting = self.live.voting.as_ref().expect("nothing here decides");
            if is_begun || !voting.is_turn_of(branch, planned) {
                continue;
            }
            if self.run_with_rules().is_some_and(|known| self.defer_for_rules(known, branch)) {
                continue;
            }
            if let Some(outputs) = self.known.and_then(|known| known.items(branch)?.outputs()) {
                // The list is empty, or a crash came after its last item. The vote starts the
                // other branches.
                return self.all_items_done(run, branch, outputs);
            }
            let kind = planned.kind;
            let is_first = kind == Kind::Prepare && !self.has_begun_to_prepare(&plan);
            match kind {
                Kind::Step => self.send_do(branch),
                Kind::Prepare if plan.reserves(branch) => self.send_do(branch),
                Kind::Prepare => self.send_prepare(run, &plan, branch),
                Kind::Deliver => {}
            }
            if is_first {
                self.arm_timer(Timer::Votes(run), plan.terms.timeout_ms);
            }
        }
    }

    /// Whether any branch was asked to prepare. The time limit for the votes runs from the first.
    fn has_begun_to_prepare(&self, plan: &Plan) -> bool {
        let mut branches = (0..).zip(&self.live.progress);
        branches.any(|(at, progress)| plan.kind(at) == Kind::Prepare && progress.is_begun)
    }

    /// Calls a service to do its step, or to make its reservation.
    fn send_do(&mut self, branch: Index) {
        let Some(voting) = &self.live.voting else { return };
        let Some(plan) = voting.plan.clone() else { return self.prepare_next_in_order() };
        let must_succeed = self.run_past_no_return().is_some();
        let patience = self.retry_limits(&plan, branch);
        let progress = &mut self.live.progress[usize::from(branch)];
        progress.is_begun = true;
        progress.activity = Activity::Doing;
        progress.queued = None;
        if let Some(known) = self.known.filter(|known| known.items(branch).is_some()) {
            return self.begin_round(known, branch);
        }
        // A service that answered "in progress" explicitly will do so again, so this call does not
        // count as repeated.
        let is_repeated = progress.may_be_late && !progress.is_worked_on;
        let context =
            voting.call_context(self.known, &plan, branch, progress.calls().saturating_add(1));
        let within_ms = match must_succeed {
            true => plan.branches[usize::from(branch)].persistence.call_ms,
            false => patience.call_within_ms(progress.spent_ms),
        };
        self.out.effect(Effect::Call {
            run: voting.run,
            branch,
            resource: voting.branches[usize::from(branch)].resource.clone(),
            verb: if plan.reserves(branch) { Verb::Try } else { Verb::Do },
            within_ms,
            context: CallContext { is_repeated, ..context },
        });
    }

    /// Asks a branch of the plan to do its work and prepare.
    fn send_prepare(&mut self, run: RunId, plan: &Arc<Plan>, branch: Index) {
        let progress = &mut self.live.progress[usize::from(branch)];
        progress.is_begun = true;
        progress.may_be_done = true;
        let voting = self.live.voting.as_ref().expect("its turn came");
        self.out.effect(Effect::Prepare {
            run,
            branch,
            resource: voting.branches[usize::from(branch)].resource.clone(),
            work: plan.branches[usize::from(branch)].work.clone(),
            one_phase: false,
            within_ms: plan.terms.timeout_ms,
            protocol: None,
            context: Some(voting.call_context(self.known, plan, branch, 1)),
        });
    }

    /// Records the output of a branch that prepares. It is forced, because a step may use it, and
    /// then that step's undo after a crash.
    pub(crate) fn on_sql_output(&mut self, run: RunId, branch: Index, output: JsonText) {
        let voting = self.live.voting.as_ref().filter(|voting| voting.run == run);
        let is_asked = |voting: &Voting| {
            voting.unanswered_branches(&self.live.progress).any(|at| at == branch)
        };
        let known = self.known.filter(|known| known.plan.is_some() && !known.is_called(branch));
        if voting.is_some_and(is_asked) && known.is_some_and(|it| it.output(branch).is_none()) {
            self.out.force(Record::Returned { branch, output });
        }
    }

    /// Repeats the do of a step that waits for a retry, unless the step is paused. Returns false if
    /// the retry is not for a do, so that it may be for the decision.
    pub(crate) fn try_retry_do(&mut self, run: RunId, branch: Index) -> bool {
        let Some(voting) = self.live.voting.as_ref().filter(|voting| voting.run == run) else {
            return false;
        };
        if self.known.is_some_and(|known| known.is_paused(branch)) {
            return true;
        }
        if voting.kind(branch) == Kind::Deliver && self.live.activity(branch) == Activity::Waiting {
            // It was paused in its check before the commit.
            self.live.progress[usize::from(branch)] = Progress::default();
            self.commit_after_checks();
            return true;
        }
        let is_open = voting.vote(branch).is_none();
        let waits = is_open && self.live.activity(branch) == Activity::Waiting;
        if waits && !self.run_with_rules().is_some_and(|known| self.defer_for_rules(known, branch))
        {
            self.send_do(branch);
        }
        waits
    }
}
