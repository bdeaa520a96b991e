//! TODO

use alloc::{format, string::String, vec::Vec};

use crate::{
    id::RunId,
    plan::Kind,
    protocol::Algorithm,
    transaction::{Answer, Decision, Index, Live, Reason, Timer, Tried, Voter, transition::Step},
    vote::{Cause, Vote},
};

impl Step<'_> {
    /// A branch answered the prepare.
    pub(crate) fn prepared(&mut self, run: RunId, branch: Index, vote: Vote, tried: Option<Tried>) {
        let voting = self.live.voting.as_ref().filter(|voting| voting.run == run);
        let is_first = voting.is_some_and(|voting| voting.vote(branch).is_none());
        let progress = self.live.progress.get_mut(usize::from(branch));
        if let Some(progress) = progress.filter(|_| is_first) {
            progress.tried = tried;
        }
        self.voted(run, branch, vote);
    }

    pub(crate) fn voted(&mut self, run: RunId, branch: Index, vote: Vote) {
        let Some(voting) = self.voting(run).filter(|voting| !voting.is_taken_back()) else {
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
                if !self.take_back(&reason) {
                    self.decide(Decision::Abort(reason));
                }
            }
            Vote::Lost(refusal) => {
                let reason = Reason { branch: Some(name.clone()), refusal };
                if !self.take_back(&reason) {
                    self.give_up(reason);
                }
            }
            Vote::Yes(_) | Vote::ReadOnly => self.go_on(),
        }
    }

    /// After a vote yes, or the caller's `:commit`: decides, waits for the caller, or starts the
    /// next branches.
    pub(crate) fn go_on(&mut self) {
        let Some(voting) = &self.live.voting else { return };
        if voting.is_held() {
            let hold = voting.plan.as_ref().filter(|_| voting.hold && !voting.open);
            let hold = hold.map(|plan| (Timer::Votes(voting.run), plan.terms.timeout_ms));
            if let Some((timer, after_ms)) = hold {
                self.arm(timer, after_ms);
            }
            for (request, _) in core::mem::take(&mut self.live.waiters) {
                self.reply(request, Answer::Held);
            }
        } else if voting.is_unanimous() && !voting.open {
            self.all_voted_yes();
        } else {
            self.take_turns();
        }
    }

    fn all_voted_yes(&mut self) {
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
            self.delegate();
        } else {
            self.commit_after_checks();
        }
    }

    pub(crate) fn votes_timed_out(&mut self, run: RunId) {
        let Live { voting, progress, .. } = &*self.live;
        let Some(voting) = voting.as_ref().filter(|voting| voting.first_run() == run) else {
            return;
        };
        if let Some(reason) = voting.refused_before(progress) {
            return self.give_up(reason.clone());
        }
        if voting.is_paxos() && voting.is_unanimous() {
            // The acceptors have the votes, and the timer `Lead` is running.
            return;
        }
        // Steps have a time limit of their own.
        let prepares = |at: &Index| voting.kind(*at) == Kind::Prepare;
        let late: Vec<_> = voting.late(progress).filter(prepares).collect();
        let reason = match late.first() {
            None if voting.plan.is_some() && !voting.is_held() => return,
            Some(first) => Reason::own(
                Some(voting.branches[usize::from(*first)].name.clone()),
                "vote_timeout",
                format!(
                    "not all voted in time{}; {}",
                    voting.runs_before(),
                    voting.waited_for(&late, progress)
                ),
                Cause::Passing,
            ),
            None => Reason::own(
                None,
                "hold_timeout",
                String::from("held, and neither committed nor aborted in time"),
                Cause::Passing,
            ),
        };
        self.give_up(reason);
    }
}
