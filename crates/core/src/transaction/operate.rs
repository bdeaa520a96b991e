//! Commands of operators, and new branches from the callers of open transactions.

use alloc::{boxed::Box, string::String, vec, vec::Vec};

use super::{
    Activity, Answer, Branch, Decision, Fate, Index, Known, Reason, Record, Step, Voter,
    WAITERS_MAX,
};
use crate::{
    id::RequestId,
    limits::BRANCHES_MAX,
    plan::{Calls, Kind},
    vote::{Cause, Proof, Refusal, Vote},
    work::Work,
};

const NOT_EDITABLE: &str = "nothing is left to edit";

/// An operator's declaration about a branch.
pub(super) struct Declared {
    /// Whether the branch was seen committed at the participant.
    pub(super) committed: bool,
    /// Resolve the branch even if it can still end by itself.
    pub(super) anyway: bool,
    pub(super) reason: String,
}

impl Step<'_> {
    /// Adds a branch to an open run. A repeated request returns the result of the first one.
    pub(super) fn add(&mut self, request: RequestId, branch: Branch) {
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
        let at = voting.branches.iter().position(|voter| voter.name == branch.name);
        let is_same = |at: usize| {
            let plan = voting.plan.as_ref();
            let there = plan.and_then(|plan| plan.branches.get(at));
            voting.branches[at].resource == branch.resource && there == Some(&branch.planned)
        };
        if let Some(why) = voting.refuses_sessions().filter(|_| branch.planned.work.is_session()) {
            return self.reply(request, Answer::WrongState(why));
        }
        match at {
            Some(at) if is_same(at) => self.attend_added(request, super::index(at)),
            Some(_) => self.reply(request, Answer::OtherContent),
            None if !voting.open => self.reply(request, Answer::WrongState("it is not open")),
            None if voting.branches.len() >= BRANCHES_MAX => {
                self.reply(request, Answer::WrongState("it is full of branches"));
            }
            None if self.live.adders.len() >= WAITERS_MAX => self.reply(request, Answer::Busy),
            None => self.added(request, branch),
        }
    }

    fn added(&mut self, request: RequestId, branch: Branch) {
        let voter = Voter::of(&branch);
        self.promise(Record::Added(branch), |step| {
            let Some(voting) = &mut step.live.voting else { return };
            voting.plan = step.known.and_then(|known| known.plan.clone());
            voting.branches.push(voter);
            let at = super::index(voting.branches.len() - 1);
            step.attend_added(request, at);
            step.take_turns();
        });
    }

    fn attend_added(&mut self, request: RequestId, branch: Index) {
        let Some(voting) = &self.live.voting else { return };
        let answer = match (voting.kind(branch), voting.vote(branch)) {
            (Kind::Prepare | Kind::Deliver, _) => Answer::Added,
            (Kind::Step, Some(Vote::Yes(output))) => Answer::Done(output.clone()),
            (Kind::Step, _) if voting.waits_for_word(branch) => Answer::Added,
            (Kind::Step, _) if self.live.adders.len() >= WAITERS_MAX => Answer::Busy,
            (Kind::Step, _) => return self.live.adders.push((request, branch)),
        };
        self.reply(request, answer);
    }

    /// Retries waiting branches now, and counts their tries from the beginning.
    pub(super) fn retry_asked(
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
            None => super::indices(known).collect(),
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

    fn try_anew(&mut self, known: &Known, branch: Index) {
        let progress = self.progress(known, branch);
        if !progress.activity.is_called() {
            progress.reset_tries();
            progress.last_answer = None;
        }
        self.retry(known.run, branch);
    }

    /// Replaces the calls of a branch, and the outputs that they use.
    pub(super) fn edit(
        &mut self,
        request: RequestId,
        branch: Index,
        (work, uses): (Work, Vec<Index>),
        reason: String,
    ) {
        let Some(known) = self.known else {
            return self.reply(request, Answer::NoSuchTransaction);
        };
        let (Work::Calls(calls), Some(before)) = (work, known.calls(branch)) else {
            return self.reply(request, Answer::WrongState(NOT_EDITABLE));
        };
        self.call_anew(request, branch, (calls.replacing(before), uses), reason);
    }

    /// Records the new calls of a branch, and makes them.
    fn call_anew(
        &mut self,
        request: RequestId,
        branch: Index,
        (calls, uses): (Calls, Vec<Index>),
        reason: String,
    ) {
        let Some(known) = self.known else { return };
        let is_step = known.kind(branch) == Kind::Step;
        let can_be = match &self.live.voting {
            Some(voting) => is_step && voting.vote(branch).is_none(),
            None => !known.finished && known.is_pending(branch),
        };
        if !can_be || !known.keeps_undo(branch, &calls) {
            return self.reply(request, Answer::WrongState(NOT_EDITABLE));
        }
        if !uses.iter().all(|used| known.may_use(branch, *used)) {
            let state = "its calls would use what does not come before it";
            return self.reply(request, Answer::WrongState(state));
        }
        let is_voting = self.live.voting.is_some();
        let progress = self.progress(known, branch);
        if progress.activity.is_called() {
            return self.reply(request, Answer::CallUnderWay);
        }
        // An older node may have called it before its turn, see `Plan::calls_after_sync`. With
        // other calls, the next restart might conclude that it cannot have been called.
        if is_voting && progress.may_be_done && !progress.is_begun {
            let state = "it may be done as it was; it can be edited when its turn comes again";
            return self.reply(request, Answer::WrongState(state));
        }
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
    pub(super) fn resolved(&mut self, request: RequestId, branch: Index, declared: Declared) {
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
        if !progress.is_begun {
            return self.reply(request, Answer::WrongState("the step's turn has not come"));
        }
        let Declared { committed: is_done, reason, .. } = declared;
        self.reply(request, Answer::Taken);
        if is_done {
            return self.done(known.run, branch, Proof::default(), Some(reason));
        }
        let refusal =
            Refusal { code: "declared_undone".into(), message: reason, cause: Cause::Business };
        self.voted(known.run, branch, Vote::No(refusal));
    }
}
