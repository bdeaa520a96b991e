//! Commands of operators, and new branches from the callers of open transactions.

use alloc::{boxed::Box, string::String, vec, vec::Vec};

use crate::{
    id::RequestId,
    limits::BRANCHES_MAX,
    plan::{Calls, Kind, Plan},
    rules::Rules,
    transaction::{
        Activity, Answer, Branch, Decision, Fate, Index, Known, Reason, Record, Step, Voter,
        WAITERS_MAX, index, indices, state::history::null, steps::no_return::PAST,
    },
    vote::{Cause, Proof, Refusal, Vote},
    work::Work,
};

const NOT_EDITABLE: &str = "nothing is left to edit";

/// An operator's declaration about a branch.
pub(crate) struct Declared {
    /// Whether the branch was seen committed at the participant.
    pub(crate) committed: bool,
    /// Resolve the branch even if it can still end by itself.
    pub(crate) anyway: bool,
    pub(crate) reason: String,
}

impl Step<'_> {
    /// Adds a branch to an open run. A repeated request returns the result of the first one.
    pub(crate) fn add(&mut self, request: RequestId, branch: Branch, rules: Option<Rules>) {
        let rules = rules.filter(|rules| *rules != Rules::default());
        let Some(voting) = &self.live.voting else {
            return match self.known {
                None => self.reply(request, Answer::NoSuchTransaction),
                Some(known) => match &known.decision {
                    Some(Decision::Abort(reason)) => {
                        self.reply(request, Answer::Aborted(reason.clone()));
                    }
                    _ => self.reply(request, Answer::WrongState(known.state())),
                },
            };
        };
        if branch.planned.joined_by.as_ref().is_some_and(|it| voting.has_other_run_of(it)) {
            return self.reply(request, Answer::RepeatedCall);
        }
        let at = voting.branches.iter().position(|voter| voter.name == branch.name);
        let is_same = |at: usize| {
            let plan = voting.plan.as_ref();
            let there = plan.and_then(|plan| plan.branches.get(at));
            voting.branches[at].resource == branch.resource
                && there == Some(&branch.planned)
                && plan.and_then(|plan| plan.rules(index(at))) == rules.as_ref()
        };
        if let Some(why) = voting.refuses_sessions().filter(|_| branch.planned.work.is_session()) {
            return self.reply(request, Answer::WrongState(why));
        }
        if rules.as_ref().is_some_and(|rules| rules.no_return || branch.planned.work.is_session()) {
            let why = "an added branch is no point of no return, and a session has no conditions";
            return self.reply(request, Answer::WrongState(why));
        }
        let signals = rules.as_ref().map_or(&[][..], Rules::signal_names);
        let has_it =
            |plan: &Plan| plan.signals().any(|(_, taken)| signals.iter().any(|it| it == taken));
        if at.is_none() && voting.plan.as_deref().is_some_and(has_it) {
            return self.reply(request, Answer::WrongState("another wait has that signal"));
        }
        match at {
            Some(at) if is_same(at) => self.attend_added(request, index(at)),
            Some(_) => self.reply(request, Answer::OtherContent),
            None if !voting.open => self.reply(request, Answer::WrongState("it is not open")),
            None if voting.branches.len() >= BRANCHES_MAX => {
                self.reply(request, Answer::WrongState("it is full of branches"));
            }
            None if self.live.adders.len() >= WAITERS_MAX => self.reply(request, Answer::Busy),
            None => self.added(request, branch, rules),
        }
    }

    fn added(&mut self, request: RequestId, branch: Branch, rules: Option<Rules>) {
        let voter = Voter::of(&branch);
        let record = match rules {
            Some(rules) => Record::AddedWith { branch, rules: Box::new(rules) },
            None => Record::Added(branch),
        };
        self.promise(record, |step| {
            let Some(voting) = &mut step.live.voting else { return };
            voting.plan = step.known.and_then(|known| known.plan.clone());
            voting.branches.push(voter);
            let at = index(voting.branches.len() - 1);
            step.attend_added(request, at);
            step.take_turns();
        });
    }

    fn attend_added(&mut self, request: RequestId, branch: Index) {
        let Some(voting) = &self.live.voting else { return };
        let answer = match (voting.kind(branch), voting.vote(branch)) {
            (Kind::Prepare | Kind::Deliver, _) => Answer::Added,
            (Kind::Step, Some(Vote::Yes(output))) => Answer::Done(output.clone()),
            (Kind::Step, Some(Vote::ReadOnly)) => Answer::Done(null()),
            (Kind::Step, _) if voting.waits_for_word(branch) => Answer::Added,
            (Kind::Step, _) if self.live.adders.len() >= WAITERS_MAX => Answer::Busy,
            (Kind::Step, _) => return self.live.adders.push((request, branch)),
        };
        self.reply(request, answer);
    }

    /// Retries waiting branches now, and counts their tries from the beginning.
    pub(crate) fn retry_asked(
        &mut self,
        request: RequestId,
        only: Option<Index>,
        fresh_key: Option<String>,
    ) {
        let Some(known) = self.known else {
            return self.reply(
                request,
                match self.live.voting {
                    Some(_) => Answer::WrongState("preparing"),
                    None => Answer::NoSuchTransaction,
                },
            );
        };
        if known.finished {
            return self.reply(request, Answer::WrongState(known.state()));
        }
        let branches = match only {
            Some(branch) => vec![branch],
            None => indices(known).collect(),
        };
        if let Some(reason) = fresh_key {
            let calls = only.and_then(|branch| Some((branch, known.calls(branch)?.clone())));
            let Some((branch, calls)) = calls else {
                let state = "a fresh key goes with one branch of a service";
                return self.reply(request, Answer::WrongState(state));
            };
            let uses = known.uses(branch).cloned().unwrap_or_default();
            return self.call_anew(request, branch, (calls.with_fresh_keys(), uses), reason);
        }
        for branch in branches {
            self.try_anew(known, branch);
        }
        self.ask_now(known.run);
        self.reply(request, Answer::Taken);
    }

    pub(crate) fn try_anew(&mut self, known: &Known, branch: Index) {
        let progress = self.progress(known, branch);
        if !progress.activity.is_called() {
            progress.reset_tries();
            progress.last_answer = None;
        }
        if known.is_paused(branch) {
            return self.promise(Record::Resumed { branch }, |step| step.retry(known.run, branch));
        }
        self.retry(known.run, branch);
    }

    /// Replaces the calls of a branch, the outputs that they use, and
    /// [perhaps its rules](crate::transaction::repair).
    pub(crate) fn edit(
        &mut self,
        request: RequestId,
        branch: Index,
        (work, uses): (Work, Vec<Index>),
        reason: String,
    ) {
        let Some(known) = self.known else {
            return self.reply(request, Answer::NoSuchTransaction);
        };
        let (Work::Calls(mut calls), Some(before)) = (work, known.calls(branch)) else {
            return self.reply(request, Answer::WrongState(NOT_EDITABLE));
        };
        let old_rules = known.rules(branch).cloned().unwrap_or_default();
        let new_rules = calls.take_rules(&old_rules);
        let mut calls = calls.replacing(before);
        if let Some(new_rules) = new_rules {
            if !known.branches[usize::from(branch)].is_stuck_at_rules(&old_rules) {
                let state = "the branch is no longer stuck because of its conditions or its time";
                return self.reply(request, Answer::WrongState(state));
            }
            // The verdict on the old rules would be taken for one on the new rules.
            if self.progress(known, branch).is_checked {
                return self.reply(request, Answer::CallUnderWay);
            }
            calls = calls.with_rules(&new_rules);
        }
        self.call_anew(request, branch, (calls, uses), reason);
    }

    /// Records the new calls of a branch, and makes them.
    fn call_anew(
        &mut self,
        request: RequestId,
        branch: Index,
        (calls, mut uses): (Calls, Vec<Index>),
        reason: String,
    ) {
        let Some(known) = self.known else { return };
        let is_step = known.kind(branch) == Kind::Step;
        let can_be = match &self.live.voting {
            Some(voting) => is_step && voting.vote(branch).is_none(),
            None => !known.finished && known.is_pending(branch),
        };
        let has_no_effect = known.is_wait(branch) && !calls.has_rules();
        if !can_be || has_no_effect || !known.keeps_undo(branch, &calls) {
            return self.reply(request, Answer::WrongState(NOT_EDITABLE));
        }
        if !uses.iter().all(|used| known.may_use(branch, *used)) {
            let state = "its calls would use what does not come before it";
            return self.reply(request, Answer::WrongState(state));
        }
        if known.waits(branch).is_some() && is_step {
            return self.reply(request, Answer::WrongState("its service works on it, and replies"));
        }
        if known.rules(branch).is_some_and(Rules::is_checked) {
            // Its rules stay, and need what they used.
            uses.extend(known.uses(branch).into_iter().flatten());
            uses.sort_unstable();
            uses.dedup();
        }
        let is_voting = self.live.voting.is_some();
        let is_awaited = is_step && known.period(branch).is_some();
        self.stop_awaiting(known, branch);
        let progress = self.progress(known, branch);
        if is_awaited {
            // It is stuck, and the edit ends the wait for its reply.
            progress.activity = Activity::Waiting;
        }
        if progress.activity.is_called() {
            return self.reply(request, Answer::CallUnderWay);
        }
        // An older node may have called it before its turn, see `Plan::calls_after_sync`. With
        // other calls, the next restart might conclude that it cannot have been called.
        if is_voting && progress.may_be_done && !progress.is_begun {
            let state = "it may be done as it was; it can be edited when its turn comes again";
            return self.reply(request, Answer::WrongState(state));
        }
        let before = known.calls(branch).map(|calls| &calls.act.responses);
        progress.has_new_rules |= is_voting && before != Some(&calls.act.responses);
        let uses = Some(uses).filter(|uses| known.uses(branch) != Some(uses));
        let work = Work::Calls(Box::new(calls));
        self.promise(Record::Edited { branch, work, uses, reason }, |step| {
            let Some(edited) = step.known else { return };
            if let Some(voting) = &mut step.live.voting {
                voting.plan = edited.plan.clone();
            }
            step.reply(request, Answer::Taken);
            step.try_anew(edited, branch);
        });
    }

    /// An operator declares how a branch ended.
    pub(crate) fn resolved(&mut self, request: RequestId, branch: Index, declared: Declared) {
        let Some(known) = self.known else {
            return self.reply(request, Answer::NoSuchTransaction);
        };
        if self.live.voting.is_some() && known.kind(branch) == Kind::Step {
            return self.declare_step(known, request, branch, declared);
        }
        // A run that its commit protocol decides can be resolved only after the votes. By then all
        // processes that could decide may have forgotten it, and the operator has seen the outcome.
        let is_voting = self.live.voting.is_some();
        let open = known.branches.get(usize::from(branch)).filter(|_| known.concerns(branch));
        let Some(told) = open.filter(|_| !known.finished && !is_voting) else {
            return self.reply(request, Answer::WrongState(known.state()));
        };
        let activity = self.progress(known, branch).activity;
        if activity == Activity::Doing {
            return self.reply(request, Answer::CallUnderWay);
        }
        if activity == Activity::Finished || told.fate == Fate::Applied {
            let state = "the branch is finished at its participant";
            return self.reply(request, Answer::WrongState(state));
        }
        if matches!(told.fate, Fate::Resolved { open: false, .. }) {
            return self.reply(request, Answer::WrongState("the branch is resolved already"));
        }
        if known.items(branch).is_some() && !declared.anyway && !told.is_against {
            return self.declare_items(known, request, branch, declared);
        }
        let Declared { committed, anyway, reason } = declared;
        // A declaration ends a service's branch: it is not called any more.
        let open =
            !known.is_called(branch) && !matches!(told.fate, Fate::Stuck(_) | Fate::Heuristic(_));
        if open && !anyway {
            return self.reply(request, Answer::EndsByItself);
        }
        // The answer to the call under way could be mistaken for the answer to the next one.
        if open && activity.is_called() {
            return self.reply(request, Answer::CallUnderWay);
        }
        self.progress(known, branch).queued = None;
        let record = Record::Resolved { branch, committed, open, reason: reason.clone() };
        self.out.force(record.clone());
        self.reply(request, Answer::Taken);
        if known.decision.is_some() {
            return self.announce_after(known, &record);
        }
        let mut resolved = known.clone();
        resolved.apply(&record);
        let decision = if committed {
            Decision::Commit
        } else {
            let name = Some(told.name.clone());
            Decision::Abort(Reason::own(name, "resolved", reason, Cause::Business))
        };
        self.live.lead = None;
        self.delegate_answered(&resolved, decision);
    }

    /// Before the decision: after a step that is done the run continues; one that is not done
    /// aborts it.
    fn declare_step(
        &mut self,
        known: &Known,
        request: RequestId,
        branch: Index,
        declared: Declared,
    ) {
        let Some(voting) = &self.live.voting else { return };
        if usize::from(branch) >= voting.branches.len() || voting.vote(branch).is_some() {
            return self.reply(request, Answer::WrongState("the step has its answer"));
        }
        let progress = self.progress(known, branch);
        if progress.activity.is_called() {
            return self.reply(request, Answer::CallUnderWay);
        }
        if !progress.is_begun && known.period(branch).is_none() {
            return self.reply(request, Answer::WrongState("the step's turn has not come"));
        }
        // Past the point of no return, items that are done cannot be taken back.
        let has_done_items = known.items(branch).is_some_and(|items| items.done() > 0);
        let can_abort =
            known.can_abort_for(branch) && !(has_done_items && known.is_past_no_return());
        if !declared.committed && !can_abort {
            return self.reply(request, Answer::WrongState(PAST));
        }
        if known.items(branch).is_some() && !(declared.committed && declared.anyway) {
            return self.declare_items(known, request, branch, declared);
        }
        let Declared { committed: is_done, reason, .. } = declared;
        self.reply(request, Answer::Taken);
        if is_done {
            let output = if known.is_wait(branch) { null() } else { Proof::default() };
            return self.done(known.run, branch, output, Some(reason));
        }
        let refusal =
            Refusal { code: "declared_undone".into(), message: reason, cause: Cause::Business };
        self.voted(known.run, branch, Vote::No(refusal));
    }
}
