//! The operator's commands that repeat a branch's call: `retry` as it is, and `edit` with new
//! calls.
//!
//! Both end the branch's wait, and count its tries from the beginning. A retry with a fresh
//! idempotency key is an edit that changes only the key. `Edited` is forced before the new call
//! leaves, and no branch is edited while a call of it is under way.

use alloc::{boxed::Box, string::String, vec, vec::Vec};

use crate::{
    id::RequestId,
    plan::{Calls, Kind},
    rules::Rules,
    transaction::{Activity, Answer, Index, Known, Record, indices, transition::Transition},
    work::Work,
};

const NOT_EDITABLE: &str = "nothing is left to edit";

impl Transition<'_> {
    /// Retries the branch in `only`, or all branches, now. `fresh_key` holds the operator's reason
    /// if the call is to get a new idempotency key.
    pub(crate) fn retry_command(
        &mut self,
        request: RequestId,
        only: Option<Index>,
        fresh_key: Option<String>,
    ) {
        let Some(known) = self.known else {
            return self.answer(
                request,
                match self.live.voting {
                    Some(_) => Answer::WrongState("preparing"),
                    None => Answer::NoSuchTransaction,
                },
            );
        };
        if known.finished {
            return self.answer(request, Answer::WrongState(known.state()));
        }
        let branches = match only {
            Some(branch) => vec![branch],
            None => indices(known).collect(),
        };
        if let Some(reason) = fresh_key {
            let calls = only.and_then(|branch| Some((branch, known.calls(branch)?.clone())));
            let Some((branch, calls)) = calls else {
                let state = "a fresh key goes with one branch of a service";
                return self.answer(request, Answer::WrongState(state));
            };
            let uses = known.uses(branch).cloned().unwrap_or_default();
            return self.replace_calls(request, branch, calls.with_fresh_keys(), uses, reason);
        }
        for branch in branches {
            self.retry_with_fresh_limits(known, branch);
        }
        self.repeat_ask_now(known.run);
        self.answer(request, Answer::Taken);
    }

    /// Resets a branch's tries and time, resumes it if it is paused, and calls it if it waits for a
    /// retry.
    pub(crate) fn retry_with_fresh_limits(&mut self, known: &Known, branch: Index) {
        let progress = self.progress_mut(known, branch);
        if !progress.activity.is_called() {
            progress.reset_tries();
            progress.last_answer = None;
        }
        if known.is_paused(branch) {
            return self.resume(known, branch);
        }
        self.on_retry_timer(known.run, branch);
    }

    /// Replaces the calls of a branch, the outputs that they use, and [perhaps its
    /// rules](super::edit_rules).
    pub(crate) fn edit_command(
        &mut self,
        request: RequestId,
        branch: Index,
        work: Work,
        uses: Vec<Index>,
        reason: String,
    ) {
        let Some(known) = self.known else {
            return self.answer(request, Answer::NoSuchTransaction);
        };
        let (Work::Calls(mut calls), Some(before)) = (work, known.calls(branch)) else {
            return self.answer(request, Answer::WrongState(NOT_EDITABLE));
        };
        let old_rules = known.rules(branch).cloned().unwrap_or_default();
        let new_rules = calls.take_rules(&old_rules);
        let mut calls = calls.replacing(before);
        if let Some(new_rules) = new_rules {
            if !known.branches[usize::from(branch)].is_stuck_at_rules(&old_rules) {
                let state = "the branch is no longer stuck because of its conditions or its time";
                return self.answer(request, Answer::WrongState(state));
            }
            // The verdict on the old rules would be taken for one on the new rules.
            if self.progress_mut(known, branch).is_checked {
                return self.answer(request, Answer::CallUnderWay);
            }
            calls = calls.with_rules(&new_rules);
        }
        self.replace_calls(request, branch, calls, uses, reason);
    }

    /// Checks that the new calls are safe for the branch, forces `Edited`, and makes the call.
    fn replace_calls(
        &mut self,
        request: RequestId,
        branch: Index,
        calls: Calls,
        mut uses: Vec<Index>,
        reason: String,
    ) {
        let Some(known) = self.known else { return };
        let is_step = known.kind(branch) == Kind::Step;
        let is_editable = match &self.live.voting {
            Some(voting) => is_step && voting.vote(branch).is_none() || known.is_paused(branch),
            None => !known.finished && known.is_pending(branch),
        };
        let has_no_effect = known.is_wait(branch) && !calls.has_rules();
        if !is_editable || has_no_effect || !known.keeps_undo(branch, &calls) {
            return self.answer(request, Answer::WrongState(NOT_EDITABLE));
        }
        if !uses.iter().all(|used| known.may_use(branch, *used)) {
            let state = "its calls would use what does not come before it";
            return self.answer(request, Answer::WrongState(state));
        }
        if known.waits(branch).is_some() && is_step {
            return self
                .answer(request, Answer::WrongState("its service works on it, and replies"));
        }
        if known.rules(branch).is_some_and(Rules::is_checked) {
            // Its rules stay, and still need the outputs that they used.
            uses.extend(known.uses(branch).into_iter().flatten());
            uses.sort_unstable();
            uses.dedup();
        }
        let is_voting = self.live.voting.is_some();
        let is_awaited = is_step && known.wait_period(branch).is_some();
        self.restore_progress_of_accepted_do(known, branch);
        let progress = self.progress_mut(known, branch);
        if is_awaited {
            // It is stuck, and the edit ends the wait for its reply.
            progress.activity = Activity::Waiting;
        }
        if progress.activity.is_called() {
            return self.answer(request, Answer::CallUnderWay);
        }
        // An older node may have called it before its turn, see `Plan::calls_after_sync`. With
        // other calls, the next restart might conclude that it cannot have been called.
        if is_voting && progress.may_be_done && !progress.is_begun {
            let state = "it may be done as it was; it can be edited when its turn comes again";
            return self.answer(request, Answer::WrongState(state));
        }
        let before = known.calls(branch).map(|calls| &calls.act.responses);
        progress.has_new_rules |= is_voting && before != Some(&calls.act.responses);
        let uses = Some(uses).filter(|uses| known.uses(branch) != Some(uses));
        let work = Work::Calls(Box::new(calls));
        self.force_then(Record::Edited { branch, work, uses, reason }, |transition| {
            let Some(edited) = transition.known else { return };
            if let Some(voting) = &mut transition.live.voting {
                voting.plan = edited.plan.clone();
            }
            transition.answer(request, Answer::Taken);
            transition.retry_with_fresh_limits(edited, branch);
        });
    }
}
