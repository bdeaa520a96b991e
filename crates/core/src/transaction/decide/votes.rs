//! Counts the votes of the branches, and decides when they are complete or their time is over.
//!
//! One vote that is no or lost aborts the run. When all are yes or read-only, the run commits,
//! unless it waits for its caller's `:commit`. The votes of branches that prepare are live state:
//! only the decision records them.

use alloc::{format, string::String, vec::Vec};

use crate::{
    id::RunId,
    plan::Kind,
    protocol::Algorithm,
    transaction::{
        Answer, Decision, Index, Live, Reason, Timer, Tried, Voter, transition::Transition,
    },
    vote::{Cause, Vote},
};

impl Transition<'_> {
    /// A branch answered the prepare. Its tries and time are kept for the timeline.
    pub(crate) fn on_vote(&mut self, run: RunId, branch: Index, vote: Vote, tried: Option<Tried>) {
        let voting = self.live.voting.as_ref().filter(|voting| voting.run == run);
        let is_first = voting.is_some_and(|voting| voting.vote(branch).is_none());
        let progress = self.live.progress.get_mut(usize::from(branch));
        if let Some(progress) = progress.filter(|_| is_first) {
            progress.tried = tried;
        }
        self.count_vote(run, branch, vote);
    }

    /// Counts the first vote of a branch, and aborts or advances the run. The result of a step also
    /// comes here, as its vote.
    pub(crate) fn count_vote(&mut self, run: RunId, branch: Index, vote: Vote) {
        let Some(voting) = self.voting_mut(run).filter(|voting| !voting.is_taken_back()) else {
            return;
        };
        let Some(Voter { name, vote: slot @ None, .. }) =
            voting.branches.get_mut(usize::from(branch))
        else {
            return;
        };
        *slot = Some(vote.clone());
        match vote {
            // A vote no is durable, so the branch never joins ballot 0: only "aborted" can be
            // chosen.
            Vote::No(refusal) => {
                let reason = Reason { branch: Some(name.clone()), refusal };
                if !self.try_roll_back_for_retry(&reason) {
                    self.decide(Decision::Abort(reason));
                }
            }
            Vote::Lost(refusal) => {
                let reason = Reason { branch: Some(name.clone()), refusal };
                if !self.try_roll_back_for_retry(&reason) {
                    self.abort_if_possible(reason);
                }
            }
            Vote::Yes(_) | Vote::ReadOnly => self.advance(),
        }
    }

    /// After a vote yes, or the caller's `:commit`: decides, waits for the caller, or starts the
    /// next branches.
    pub(crate) fn advance(&mut self) {
        let Some(voting) = self.live.voting.as_ref().filter(|_| !self.is_queued()) else { return };
        if voting.is_held() {
            let hold = voting.plan.as_ref().filter(|_| voting.hold && !voting.open);
            let hold = hold.map(|plan| (Timer::Votes(voting.run), plan.terms.timeout_ms));
            if let Some((timer, after_ms)) = hold {
                self.arm_timer(timer, after_ms);
            }
            for (request, _) in core::mem::take(&mut self.live.waiters) {
                self.answer(request, Answer::Held);
            }
        } else if voting.is_unanimous() && !voting.open {
            self.decide_after_all_yes();
        } else {
            self.start_ready_branches();
        }
    }

    /// Commits by the run's protocol: Paxos, three-phase, one-phase or two-phase commit.
    fn decide_after_all_yes(&mut self) {
        let protocol = self.live.voting.as_ref().and_then(|voting| voting.protocol.clone());
        match protocol {
            Some(protocol) if protocol.algorithm == Algorithm::Paxos => {
                return self.accept_votes(&protocol);
            }
            Some(protocol) => return self.precommit(protocol),
            None => {}
        }
        let delegate = self.live.voting.as_ref().is_some_and(|voting| {
            voting.one_phase && matches!(voting.branches[0].vote, Some(Vote::Yes(_)))
        });
        if delegate {
            self.delegate_decision();
        } else {
            self.commit_after_checks();
        }
    }

    /// Aborts a run whose branches have not all voted in time, or whose caller has left it held.
    pub(crate) fn on_vote_timeout(&mut self, run: RunId) {
        let Live { voting, progress, .. } = &*self.live;
        let Some(voting) = voting.as_ref().filter(|voting| voting.first_run() == run) else {
            return;
        };
        if let Some(reason) = voting.conflict_between_runs(progress) {
            return self.abort_if_possible(reason.clone());
        }
        if voting.is_paxos() && voting.is_unanimous() {
            // The acceptors have the votes, and the timer `Lead` is running.
            return;
        }
        // Steps have a time limit of their own.
        let prepares = |at: &Index| voting.kind(*at) == Kind::Prepare;
        let late: Vec<_> = voting.unanswered_branches(progress).filter(prepares).collect();
        let reason = match late.first() {
            None if voting.plan.is_some() && !voting.is_held() => return,
            Some(first) => Reason::from_coordinator(
                Some(voting.branches[usize::from(*first)].name.clone()),
                "vote_timeout",
                format!(
                    "not all voted in time{}; {}",
                    voting.describe_earlier_runs(),
                    voting.describe_unanswered(&late, progress)
                ),
                Cause::Passing,
            ),
            None => Reason::from_coordinator(
                None,
                "hold_timeout",
                String::from("held, and neither committed nor aborted in time"),
                Cause::Passing,
            ),
        };
        self.abort_if_possible(reason);
    }
}
