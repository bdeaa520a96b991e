//! Applies the [rules](crate::rules) of a branch when its turn comes: its conditions decide whether
//! it runs, and it may wait for a time or a signal first.
//!
//! ```text
//! turn ─▶ Check ─┬─ skip ───▶ Skipped
//!                ├─ refuse ─▶ abort; paused, at a fault; stuck, if the run can no longer abort
//!                └─ go ─┬───▶ Reached ─▶ called
//!                       └───▶ Waiting ─┬─ a delivery is due ─▶ Reached ─▶ called
//!                                      ├─ signal, or time ───▶ Done
//!                                      └─ timeout ─▶ TimedOut ─▶ abort, Done or stuck
//! ```
//!
//! * `Reached` is forced before the first call. So a branch without it was never called: it is not
//!   undone, and it can be cancelled. No clock has a say in that. With it, a delivery can be
//!   cancelled until a call may have arrived or the node restarts.
//! * `Waiting` holds absolute times, and is forced: a restart does not begin the wait anew.
//! * A branch that waits has no live state. Its timer is armed with the record, and at a restart.

use alloc::{format, string::String, vec::Vec};

use crate::{
    id::RunId,
    plan::Kind,
    rules::{Rules, Time, Verdict},
    transaction::{
        Activity, Effect, Fate, Index, Known, Progress, Record, Timer, finish, indices,
        retries::FailedCall, state::history::null_output, steps::signals::signal_output,
        transition::Transition,
    },
    vote::{Cause, Refusal, Vote},
};

impl Transition<'_> {
    /// Applies the rules of a branch whose turn has come. Returns true if the caller must not call
    /// the branch now: it waits, its rules are being checked, or this function has started it.
    pub(crate) fn defer_for_rules(&mut self, known: &Known, branch: Index) -> bool {
        if known.wait_period(branch).is_some() {
            return true;
        }
        if !known.is_not_yet_reached(branch) {
            return false;
        }
        // The point of no return must not be reached after the deadline, so it needs the time.
        match known.rules(branch).is_some_and(Rules::is_checked) || known.deadline_ms().is_some() {
            true => self.request_rule_check(known, branch),
            false => self.record_reached(branch),
        }
        true
    }

    /// Asks the driver to evaluate a branch's conditions and time, unless it was asked already. The
    /// machine has neither a clock nor an evaluator of templates.
    pub(crate) fn request_rule_check(&mut self, known: &Known, branch: Index) {
        let Some(plan) = &known.plan else { return };
        let progress = self.progress_mut(known, branch);
        if core::mem::replace(&mut progress.is_checked, true) {
            return;
        }
        progress.end_wait();
        let context = match &self.live.voting {
            Some(voting) => voting.call_context(Some(known), plan, branch, 1),
            None => finish::call_context(known, plan, branch, 1),
        };
        self.out.effect(Effect::Check { run: known.run, branch, context });
    }

    /// Records that a branch may be called, and calls it.
    fn record_reached(&mut self, branch: Index) {
        if let Some(known) = self.known.filter(|known| known.kind(branch) == Kind::Deliver) {
            // This process makes all of its calls, so it knows whether one may have arrived.
            self.progress_mut(known, branch).is_begun = true;
        }
        self.force_then(Record::Reached { branch }, |transition| {
            transition.start_ready_branches();
            transition.send_decision_to_all();
        });
    }

    /// The driver has evaluated the rules of a branch, which now proceeds, is skipped, or fails.
    pub(crate) fn on_rule_verdict(&mut self, run: RunId, branch: Index, verdict: Verdict) {
        let Some(known) = self.known.filter(|known| known.run == run) else { return };
        let is_before_commit = self.is_checked_before_commit(branch);
        let progress = self.live.progress.get_mut(usize::from(branch));
        let Some(progress) = progress.filter(|progress| progress.is_checked) else { return };
        if is_before_commit {
            progress.is_checked = false;
            return self.handle_commit_check(known, branch, verdict);
        }
        *progress = Progress::default();
        // An operator may have resolved a delivery in the meantime.
        if known.decision.is_some() && !known.is_pending(branch) {
            return;
        }
        match verdict {
            // The timer `Deadline` is late, and will abort the run.
            Verdict::Go { now_ms, .. } | Verdict::GoWithItems { now_ms, .. }
                if known.is_overdue(now_ms) => {}
            Verdict::Go { now_ms, until_ms } => {
                self.proceed_after_check(known, branch, now_ms, until_ms)
            }
            Verdict::GoWithItems { now_ms, until_ms, items } => {
                self.force_then(Record::Listed { branch, items }, |transition| {
                    match transition.known {
                        // A delivery without items.
                        Some(known) if known.decision.is_some() && !known.concerns(branch) => {
                            transition.carry_out_decision(known)
                        }
                        Some(known) => {
                            transition.proceed_after_check(known, branch, now_ms, until_ms)
                        }
                        None => {}
                    }
                });
            }
            Verdict::Skip => self.skip_branch(branch, None),
            Verdict::Refuse(refusal) if known.decision.is_some() => {
                self.retry_required_call(
                    known,
                    branch,
                    FailedCall::broken(describe_refusal(&refusal)),
                );
            }
            Verdict::Refuse(refusal) if known.is_past_no_return() => {
                self.progress_mut(known, branch).is_begun = true;
                self.retry_required_call(
                    known,
                    branch,
                    FailedCall::broken(describe_refusal(&refusal)),
                );
            }
            Verdict::Refuse(refusal) => {
                if !self.try_pause_at_fault(branch, &refusal) {
                    self.count_vote(run, branch, Vote::No(refusal));
                }
            }
        }
    }

    /// The conditions of a branch hold. It takes a signal that came early, begins to wait, or is
    /// called. `until_ms` is the value of its rule `until`.
    fn proceed_after_check(
        &mut self,
        known: &Known,
        branch: Index,
        now_ms: u64,
        until_ms: Option<u64>,
    ) {
        let Some(rules) = known.rules(branch) else { return };
        let is_over = until_ms.is_some_and(|until_ms| until_ms <= now_ms);
        let until_ms = rules.time.as_ref().map(|time| match time {
            Time::AfterMs(after_ms) => now_ms.saturating_add(*after_ms),
            Time::Until(_) => until_ms.unwrap_or(u64::MAX),
        });
        if let Some(data) = known.signal_data(branch).filter(|_| !is_over) {
            self.complete_step(known.run, branch, signal_output(data), None);
        } else if until_ms.is_some() || rules.signal.is_some() {
            self.begin_wait(branch, false, now_ms, until_ms);
        } else if rules.wait {
            self.complete_step(known.run, branch, null_output(), None);
        } else {
            self.record_reached(branch);
        }
    }

    /// Records that a branch is never called, and goes on without it.
    pub(crate) fn skip_branch(&mut self, branch: Index, cancelled: Option<String>) {
        let progress = self.live.progress.get_mut(usize::from(branch)).map(core::mem::take);
        self.force_then(Record::Skipped { branch, cancelled }, |transition| {
            let Some(known) = transition.known else { return };
            if known.decision.is_some() {
                return transition.carry_out_decision(known);
            }
            let is_awaited = |it: Progress| it.is_checked || it.activity == Activity::Waiting;
            if progress.is_some_and(is_awaited) && known.kind(branch) == Kind::Deliver {
                // The commit has waited for its check, or for the end of its pause.
                return transition.commit_after_checks();
            }
            transition.answer_adders(branch, &null_output());
            transition.count_vote(known.run, branch, Vote::ReadOnly);
        });
    }

    /// Forces the record of a wait for a signal, a time or a reply, and arms its timer.
    pub(crate) fn begin_wait(
        &mut self,
        branch: Index,
        undo: bool,
        since_ms: u64,
        until_ms: Option<u64>,
    ) {
        let record = Record::Waiting { branch, undo, since_ms, until_ms };
        self.force_then(record, |transition| transition.arm_wait_timer(branch));
    }

    /// Arms the timer for the recorded end of a branch's wait, if the wait has an end.
    pub(crate) fn arm_wait_timer(&mut self, branch: Index) {
        let Some(known) = self.known else { return };
        let Some(history) = known.history(branch) else { return };
        if let Some(at_ms) = history.period.and_then(|period| period.until_ms) {
            let timer = Timer::Due(known.run, branch, history.round);
            self.out.effect(Effect::ArmAt { timer, at_ms });
        }
    }

    /// After a restart: arms the timers of the branches that wait.
    pub(crate) fn arm_wait_timers(&mut self, known: &Known) {
        indices(known).for_each(|branch| self.arm_wait_timer(branch));
    }

    /// The recorded end of a wait has come. `round` is the number of that wait at its branch, so
    /// that the timer of an earlier wait is ignored.
    pub(crate) fn on_wait_timer(&mut self, run: RunId, branch: Index, round: u32) {
        let Some(known) = self.run_with_rules().filter(|known| known.run == run) else { return };
        let history = known.history(branch).filter(|history| history.round == round);
        let period = history.and_then(|history| history.period);
        let Some(period) = period.filter(|period| period.until_ms.is_some()) else { return };
        let Some(rules) = known.rules(branch) else { return };
        match (known.kind(branch), rules.wait) {
            (Kind::Deliver | Kind::Prepare, _) => self.record_reached(branch),
            (Kind::Step, false) => self.handle_reply_timeout(branch, period.undo),
            (Kind::Step, true) if rules.signal.is_some() => {
                self.handle_signal_timeout(known, branch, rules);
            }
            (Kind::Step, true) => self.complete_step(run, branch, null_output(), None),
        }
    }

    /// No signal came in time: the run continues if the rules say so, is stuck if it cannot abort
    /// any more, and aborts otherwise.
    fn handle_signal_timeout(&mut self, known: &Known, branch: Index, rules: &Rules) {
        if matches!(known.branches[usize::from(branch)].fate, Fate::Stuck(_)) {
            return;
        }
        // Its sender was not answered if only this record has reached the log.
        if let Some(data) = known.signal_data(branch) {
            return self.complete_step(known.run, branch, signal_output(data), None);
        }
        let signal = rules.signal_names().join("` or `");
        let message = format!("the signal `{signal}` did not come in time");
        self.force_then(Record::TimedOut { branch }, |transition| {
            if rules.continues {
                transition.complete_step(known.run, branch, null_output(), None);
            } else if known.is_past_no_return() {
                transition.out.note(Record::stuck(branch, message));
                transition.answer_callers_stuck();
            } else {
                let code = "wait_timeout".into();
                let cause = Cause::Business;
                transition.count_vote(
                    known.run,
                    branch,
                    Vote::No(Refusal { code, message, cause }),
                );
            }
        });
    }

    /// Ends the branch's wait or aborts the run, whichever time limit has passed first, and calls
    /// `then` with the resulting state. So a command has the same result however late a timer
    /// fires, for example after the node was down.
    pub(crate) fn apply_timeouts_then(
        &mut self,
        branch: Index,
        now_ms: u64,
        then: impl FnOnce(&mut Transition<'_>, &Known),
    ) {
        let Some(known) = self.known else { return };
        let until_ms = known.wait_period(branch).and_then(|period| period.until_ms);
        let is_over = |at_ms: u64| at_ms <= now_ms && !known.is_overdue(at_ms);
        let before = self.out.records().len();
        match known.history(branch).filter(|_| until_ms.is_some_and(is_over)) {
            Some(history) => self.on_wait_timer(known.run, branch, history.round),
            None if known.is_overdue(now_ms) => self.on_deadline(known.run),
            None => return then(self, known),
        }
        let after = known.after_records(&self.out.records()[before..]);
        then(&mut Transition { known: Some(&after), live: self.live, out: self.out }, &after);
    }
}

/// The text about the branches that wait, for the reason of an abort; `None` if none does.
pub(crate) fn describe_waits(known: &Known) -> Option<String> {
    // More of them might not fit into a reason.
    let descriptions = known.waiting().take(5).map(|(branch, wait)| {
        let name = &known.branches[usize::from(branch)].name;
        format!("the {} of {name}", wait.what.name())
    });
    let descriptions: Vec<_> = descriptions.collect();
    (!descriptions.is_empty()).then(|| format!("it waited for {}", descriptions.join(", and for ")))
}

fn describe_refusal(refusal: &Refusal) -> String {
    format!("{}: {}", refusal.code, refusal.message)
}
