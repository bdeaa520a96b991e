//! Branches with [rules](crate::rules): their turn, their conditions and their times.
//!
//! ```text
//! turn ─▶ Check ─┬─ skip ───▶ Skipped
//!                ├─ refuse ─▶ abort; stuck, if the run can no longer abort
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
        Effect, Fate, Index, Known, Progress, Record, Timer, finish, indices, retries::Failed,
        state::history::null, steps::signals::signal_output, transition::Step,
    },
    vote::{Cause, Refusal, Vote},
};

impl Step<'_> {
    /// The turn of a branch has come. True if its rules keep it from being called now.
    pub(crate) fn holds_back(&mut self, known: &Known, branch: Index) -> bool {
        if known.period(branch).is_some() {
            return true;
        }
        if !known.is_held_back(branch) {
            return false;
        }
        // The point of no return must not be reached after the deadline, so it needs the time.
        match known.rules(branch).is_some_and(Rules::is_checked) || known.deadline_ms().is_some() {
            true => self.check(known, branch),
            false => self.reach(branch),
        }
        true
    }

    pub(crate) fn check(&mut self, known: &Known, branch: Index) {
        let Some(plan) = &known.plan else { return };
        let progress = self.progress(known, branch);
        if core::mem::replace(&mut progress.is_checked, true) {
            return;
        }
        progress.end_wait();
        let context = match &self.live.voting {
            Some(voting) => voting.context(Some(known), plan, branch, 1),
            None => finish::context(known, plan, branch, 1),
        };
        self.out.effect(Effect::Check { run: known.run, branch, context });
    }

    /// Records that a branch may be called, and calls it.
    fn reach(&mut self, branch: Index) {
        if let Some(known) = self.known.filter(|known| known.kind(branch) == Kind::Deliver) {
            // The live state sees all its calls.
            self.progress(known, branch).is_begun = true;
        }
        self.promise(Record::Reached { branch }, |step| {
            step.take_turns();
            step.tell_all();
        });
    }

    /// The driver has checked the rules of a branch.
    pub(crate) fn checked(&mut self, run: RunId, branch: Index, verdict: Verdict) {
        let Some(known) = self.known.filter(|known| known.run == run) else { return };
        let is_before_commit = self.is_checked_before_commit(branch);
        let progress = self.live.progress.get_mut(usize::from(branch));
        let Some(progress) = progress.filter(|progress| progress.is_checked) else { return };
        if is_before_commit {
            progress.is_checked = false;
            return self.checked_before_commit(known, branch, verdict);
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
            Verdict::Go { now_ms, until_ms } => self.go(known, branch, now_ms, until_ms),
            Verdict::GoWithItems { now_ms, until_ms, items } => {
                self.promise(Record::Listed { branch, items }, |step| match step.known {
                    // A delivery without items.
                    Some(known) if known.decision.is_some() && !known.concerns(branch) => {
                        step.announce(known)
                    }
                    Some(known) => step.go(known, branch, now_ms, until_ms),
                    None => {}
                });
            }
            Verdict::Skip => self.skip(branch, None),
            Verdict::Refuse(refusal) if known.decision.is_some() => {
                self.try_later(known, branch, Failed::broken(unmet(&refusal)));
            }
            Verdict::Refuse(refusal) if known.is_past_no_return() => {
                self.progress(known, branch).is_begun = true;
                self.try_later(known, branch, Failed::broken(unmet(&refusal)));
            }
            Verdict::Refuse(refusal) => self.voted(run, branch, Vote::No(refusal)),
        }
    }

    fn go(&mut self, known: &Known, branch: Index, now_ms: u64, until_ms: Option<u64>) {
        let Some(rules) = known.rules(branch) else { return };
        let is_over = until_ms.is_some_and(|until_ms| until_ms <= now_ms);
        let until_ms = rules.time.as_ref().map(|time| match time {
            Time::AfterMs(after_ms) => now_ms.saturating_add(*after_ms),
            Time::Until(_) => until_ms.unwrap_or(u64::MAX),
        });
        if let Some(data) = known.signal_data(branch).filter(|_| !is_over) {
            self.done(known.run, branch, signal_output(data), None);
        } else if until_ms.is_some() || rules.signal.is_some() {
            self.begin_period(branch, false, now_ms, until_ms);
        } else if rules.wait {
            self.done(known.run, branch, null(), None);
        } else {
            self.reach(branch);
        }
    }

    /// Records that a branch is never called, and goes on without it.
    pub(crate) fn skip(&mut self, branch: Index, cancelled: Option<String>) {
        let progress = self.live.progress.get_mut(usize::from(branch)).map(core::mem::take);
        self.promise(Record::Skipped { branch, cancelled }, |step| {
            let Some(known) = step.known else { return };
            if known.decision.is_some() {
                return step.announce(known);
            }
            if progress.is_some_and(|it| it.is_checked) && known.kind(branch) == Kind::Deliver {
                // The commit has waited for its check.
                return step.commit_after_checks();
            }
            step.answer_adders(branch, &null());
            step.voted(known.run, branch, Vote::ReadOnly);
        });
    }

    pub(crate) fn begin_period(
        &mut self,
        branch: Index,
        undo: bool,
        since_ms: u64,
        until_ms: Option<u64>,
    ) {
        let record = Record::Waiting { branch, undo, since_ms, until_ms };
        self.promise(record, |step| step.arm_period(branch));
    }

    pub(crate) fn arm_period(&mut self, branch: Index) {
        let Some(known) = self.known else { return };
        let Some(course) = known.course(branch) else { return };
        if let Some(at_ms) = course.period.and_then(|period| period.until_ms) {
            let timer = Timer::Due(known.run, branch, course.round);
            self.out.effect(Effect::ArmAt { timer, at_ms });
        }
    }

    /// After a restart: arms the timers of the branches that wait.
    pub(crate) fn arm_periods(&mut self, known: &Known) {
        indices(known).for_each(|branch| self.arm_period(branch));
    }

    /// The time of a period has come.
    pub(crate) fn due(&mut self, run: RunId, branch: Index, round: u32) {
        let Some(known) = self.ruled().filter(|known| known.run == run) else { return };
        let course = known.course(branch).filter(|course| course.round == round);
        let period = course.and_then(|course| course.period);
        let Some(period) = period.filter(|period| period.until_ms.is_some()) else { return };
        let Some(rules) = known.rules(branch) else { return };
        match (known.kind(branch), rules.wait) {
            (Kind::Deliver | Kind::Prepare, _) => self.reach(branch),
            (Kind::Step, false) => self.reply_timed_out(branch, period.undo),
            (Kind::Step, true) if rules.signal.is_some() => {
                self.signal_timed_out(known, branch, rules);
            }
            (Kind::Step, true) => self.done(run, branch, null(), None),
        }
    }

    fn signal_timed_out(&mut self, known: &Known, branch: Index, rules: &Rules) {
        if matches!(known.branches[usize::from(branch)].fate, Fate::Stuck(_)) {
            return;
        }
        // Its sender was not answered if only this record has reached the log.
        if let Some(data) = known.signal_data(branch) {
            return self.done(known.run, branch, signal_output(data), None);
        }
        let signal = rules.signal_names().join("` or `");
        let message = format!("the signal `{signal}` did not come in time");
        self.promise(Record::TimedOut { branch }, |step| {
            if rules.continues {
                step.done(known.run, branch, null(), None);
            } else if known.is_past_no_return() {
                step.out.note(Record::Stuck { branch, detail: message });
                step.tell_stuck();
            } else {
                let (code, cause) = ("wait_timeout".into(), Cause::Business);
                step.voted(known.run, branch, Vote::No(Refusal { code, message, cause }));
            }
        });
    }

    /// Ends the period or the run, whichever time is over first, and continues with the state after
    /// that. So it does not matter how late a timer fires, as it does after the node was down.
    pub(crate) fn after_timeout(
        &mut self,
        branch: Index,
        now_ms: u64,
        then: impl FnOnce(&mut Step<'_>, &Known),
    ) {
        let Some(known) = self.known else { return };
        let until_ms = known.period(branch).and_then(|period| period.until_ms);
        let is_over = |at_ms: u64| at_ms <= now_ms && !known.is_overdue(at_ms);
        let before = self.out.records().len();
        match known.course(branch).filter(|_| until_ms.is_some_and(is_over)) {
            Some(course) => self.due(known.run, branch, course.round),
            None if known.is_overdue(now_ms) => self.deadline_over(known.run),
            None => return then(self, known),
        }
        let after = known.after(&self.out.records()[before..]);
        then(&mut Step { known: Some(&after), live: self.live, out: self.out }, &after);
    }
}

/// The text about the branches that wait, for the reason of an abort; `None` if none does.
pub(crate) fn waited_for(known: &Known) -> Option<String> {
    // More of them might not fit into a reason.
    let each = known.waiting().take(5).map(|(branch, wait)| {
        let name = &known.branches[usize::from(branch)].name;
        format!("the {} of {name}", wait.what.name())
    });
    let each: Vec<_> = each.collect();
    (!each.is_empty()).then(|| format!("it waited for {}", each.join(", and for ")))
}

fn unmet(refusal: &Refusal) -> String {
    format!("{}: {}", refusal.code, refusal.message)
}
