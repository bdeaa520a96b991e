//! The deadline of a plan, which normally aborts the run.
//!
//! A two-phase message has the setting `ask` instead. Its caller may have committed a local
//! transaction and crashed before its `:commit`. So at the deadline the machine asks the caller's
//! service whether that transaction committed, repeats the question until it has an answer, and
//! decides accordingly.

use alloc::{format, vec::Vec};

use crate::{
    id::RunId,
    plan::{CallContext, Patience},
    transaction::{
        Effect, Known, Reason, Record, Timer, Voting, indices, steps::branch_rules::describe_waits,
        transition::Transition,
    },
    vote::{Cause, Reply, RetryAfter},
};

impl Known {
    /// The time at which the run aborts, if it still can.
    pub fn deadline_ms(&self) -> Option<u64> {
        let terms = &self.plan.as_ref()?.terms;
        let can_abort = self.decision.is_none() && terms.ask.is_none() && !self.is_past_no_return();
        terms.deadline_ms.filter(|_| can_abort)
    }

    /// Whether the deadline has passed, and can still abort the run.
    pub(crate) fn is_overdue(&self, now_ms: u64) -> bool {
        self.deadline_ms().is_some_and(|at_ms| at_ms <= now_ms)
    }
}

impl Transition<'_> {
    /// Aborts the undecided run, or asks the caller's service whether the caller has committed.
    pub(crate) fn on_deadline(&mut self, run: RunId) {
        let Some(voting) = self.live.voting.as_ref().filter(|voting| voting.run == run) else {
            return;
        };
        let Some(plan) = voting.plan.clone() else { return };
        if plan.terms.ask.is_some() && !voting.open {
            // Its caller has committed, so the rest is retried until it succeeds.
            return;
        }
        let Some(ask) = &plan.terms.ask else {
            let mut late: Vec<_> = voting.unanswered_branches(&self.live.progress).collect();
            if let Some(known) = self.known.filter(|_| late.is_empty()) {
                late.extend(indices(known).filter(|at| known.is_paused(*at)));
            }
            let waited = match late.is_empty() {
                true => self
                    .known
                    .and_then(describe_waits)
                    .unwrap_or_else(|| "it waited for its caller's word".into()),
                false => voting.describe_unanswered(&late, &self.live.progress),
            };
            let message = format!("it was not decided in time; {waited}");
            // The same request would meet the same problem, until an operator has resolved it.
            let cause = match self.known.is_some_and(Known::has_stuck_branch) {
                true => Cause::Request,
                false => Cause::Passing,
            };
            let reason = Reason::from_coordinator(None, "deadline", message, cause);
            return self.abort_if_possible(reason);
        };
        self.live.asks = self.live.asks.saturating_add(1);
        let resource = ask.resource.clone();
        let attempt = self.live.asks;
        let within_ms = Patience::UNTIL_DONE.call_ms;
        let outputs = Vec::new();
        let is_repeated = attempt > 1;
        let context = CallContext { plan, outputs, attempt, is_early: false, is_repeated };
        self.out.effect(Effect::Ask { run, resource, within_ms, context });
    }

    /// On an operator's retry: repeats the question to the caller's service now, if it was asked
    /// before.
    pub(crate) fn repeat_ask_now(&mut self, run: RunId) {
        if self.live.asks > 0 {
            self.live.asks = 0;
            self.on_deadline(run);
        }
    }

    /// Handles the answer to the question whether the caller's local transaction committed.
    pub(crate) fn on_ask_response(&mut self, run: RunId, reply: Reply) {
        let is_open = |voting: &&Voting| voting.run == run && voting.open;
        if self.live.voting.as_ref().filter(is_open).is_none() {
            return;
        }
        if let Reply::Broken(detail) = &reply
            && self.known.is_some_and(|known| known.ask_stuck.is_none())
        {
            self.out.note(Record::AskStuck { detail: detail.clone() });
        }
        let wait_ms = match reply {
            Reply::Done(_) => {
                if let Some(voting) = &mut self.live.voting {
                    voting.hold = false;
                }
                self.out.note(Record::AskedBack);
                return self.seal();
            }
            Reply::Refused(refusal) => {
                let message = refusal.message;
                let reason =
                    Reason::from_coordinator(None, "not_submitted", message, Cause::Business);
                return self.abort_if_possible(reason);
            }
            Reply::InProgress(after_ms) => after_ms,
            Reply::RetryAfter(RetryAfter { detail, after_ms, .. }) => {
                self.live.ask_answer = Some(detail);
                Patience::UNTIL_DONE.wait_ms(self.live.asks).max(after_ms)
            }
            Reply::Unsent(detail) | Reply::Unknown(detail) | Reply::Broken(detail) => {
                self.live.ask_answer = Some(detail);
                Patience::UNTIL_DONE.wait_ms(self.live.asks)
            }
        };
        self.arm_timer(Timer::Deadline(run), wait_ms);
    }

    /// Arms the timer for the plan's deadline, unless the run can no longer abort.
    pub(crate) fn arm_deadline(&mut self) {
        let Some((run, plan)) = self.undecided_plan() else { return };
        if let Some(at_ms) = plan.terms.deadline_ms.filter(|_| self.run_past_no_return().is_none())
        {
            self.out.effect(Effect::ArmAt { timer: self.deadline_timer(run), at_ms });
        }
    }
}
