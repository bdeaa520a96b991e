//! Open runs, to which a caller adds branches one by one until it sends `:commit`.
//!
//! Each new branch is forced as `Added` before it is called or its caller is answered. An added
//! step starts at once, and its caller waits for the output. Branches that prepare start only after
//! the run is *sealed*, that is, closed to new branches.

use alloc::{boxed::Box, sync::Arc};

use crate::{
    id::RequestId,
    limits::BRANCHES_MAX,
    plan::{Kind, Plan},
    rules::Rules,
    transaction::{
        Answer, Branch, Decision, Index, Record, Voter, WAITERS_MAX, index,
        state::history::null_output, transition::Transition,
    },
    vote::Vote,
};

impl Transition<'_> {
    /// Adds a branch to an open run. A repeated request returns the result of the first one.
    pub(crate) fn on_add_branch(
        &mut self,
        request: RequestId,
        branch: Branch,
        rules: Option<Rules>,
    ) {
        let rules = rules.filter(|rules| *rules != Rules::default());
        let Some(voting) = &self.live.voting else {
            return match self.known {
                None => self.answer(request, Answer::NoSuchTransaction),
                Some(known) => match &known.decision {
                    Some(Decision::Abort(reason)) => {
                        self.answer(request, Answer::Aborted(reason.clone()));
                    }
                    _ => self.answer(request, Answer::WrongState(known.state())),
                },
            };
        };
        if branch.planned.joined_by.as_ref().is_some_and(|it| voting.has_other_run_of(it)) {
            return self.answer(request, Answer::RepeatedCall);
        }
        let at = voting.branches.iter().position(|voter| voter.name == branch.name);
        let is_same = |at: usize| {
            let plan = voting.plan.as_ref();
            let existing = plan.and_then(|plan| plan.branches.get(at));
            voting.branches[at].resource == branch.resource
                && existing == Some(&branch.planned)
                && plan.and_then(|plan| plan.rules(index(at))) == rules.as_ref()
        };
        if let Some(why) = voting.refuses_sessions().filter(|_| branch.planned.work.is_session()) {
            return self.answer(request, Answer::WrongState(why));
        }
        if rules.as_ref().is_some_and(|rules| rules.no_return || branch.planned.work.is_session()) {
            let why = "an added branch is no point of no return, and a session has no conditions";
            return self.answer(request, Answer::WrongState(why));
        }
        let signals = rules.as_ref().map_or(&[][..], Rules::signal_names);
        let has_same_signal =
            |plan: &Plan| plan.signals().any(|(_, taken)| signals.iter().any(|it| it == taken));
        if at.is_none() && voting.plan.as_deref().is_some_and(has_same_signal) {
            return self.answer(request, Answer::WrongState("another wait has that signal"));
        }
        match at {
            Some(at) if is_same(at) => self.answer_adder_or_wait(request, index(at)),
            Some(_) => self.answer(request, Answer::OtherContent),
            None if !voting.open => self.answer(request, Answer::WrongState("it is not open")),
            None if voting.branches.len() >= BRANCHES_MAX => {
                self.answer(request, Answer::WrongState("it is full of branches"));
            }
            None if self.live.adders.len() >= WAITERS_MAX => self.answer(request, Answer::Busy),
            None => self.record_added_branch(request, branch, rules),
        }
    }

    /// Forces the record of a new branch, and starts the branch if its turn has come.
    fn record_added_branch(&mut self, request: RequestId, branch: Branch, rules: Option<Rules>) {
        let voter = Voter::of(&branch);
        let record = match rules {
            Some(rules) => Record::AddedWith { branch, rules: Box::new(rules) },
            None => Record::Added(branch),
        };
        self.force_then(record, |transition| {
            let Some(voting) = &mut transition.live.voting else { return };
            voting.plan = transition.known.and_then(|known| known.plan.clone());
            voting.branches.push(voter);
            let at = index(voting.branches.len() - 1);
            transition.answer_adder_or_wait(request, at);
            transition.start_ready_branches();
        });
    }

    /// Answers the caller that added a branch. If the branch is a step that can run now, the caller
    /// waits for its output.
    fn answer_adder_or_wait(&mut self, request: RequestId, branch: Index) {
        let Some(voting) = &self.live.voting else { return };
        let answer = match (voting.kind(branch), voting.vote(branch)) {
            (Kind::Prepare | Kind::Deliver, _) => Answer::Added,
            (Kind::Step, Some(Vote::Yes(output))) => Answer::Done(output.clone()),
            (Kind::Step, Some(Vote::ReadOnly)) => Answer::Done(null_output()),
            (Kind::Step, _) if voting.waits_for_commit_command(branch) => Answer::Added,
            (Kind::Step, _) if self.live.adders.len() >= WAITERS_MAX => Answer::Busy,
            (Kind::Step, _) => return self.live.adders.push((request, branch)),
        };
        self.answer(request, answer);
    }

    /// Closes the run to new branches, so that the branches that prepare can start. `Sealed` is
    /// forced before them, so that a restarted node knows that they may be prepared. It is lazy if
    /// only [sessions](super::sessions) prepare.
    pub(crate) fn seal(&mut self) {
        let Some(voting) = &mut self.live.voting else { return };
        let prepares =
            |plan: &Arc<Plan>| plan.branches.iter().any(|planned| planned.kind == Kind::Prepare);
        let was_open = core::mem::take(&mut voting.open);
        let prepares = was_open && voting.plan.as_ref().is_some_and(prepares);
        if prepares && voting.only_checks_votes() {
            self.out.note(Record::Sealed);
            return self.advance();
        }
        // The caller of a run that waits is answered before the decision, and does not ask again.
        if prepares || self.run_with_rules().is_some_and(|known| !known.sealed) {
            self.force_then(Record::Sealed, |transition| transition.advance());
        } else {
            self.advance();
        }
    }
}
