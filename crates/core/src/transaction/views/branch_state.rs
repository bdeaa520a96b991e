//! The state of one branch as lists and operators see it. It combines the log and the live state.

use crate::{
    plan::Kind,
    transaction::{
        Activity, Decision, Fate, Index, Known, KnownBranch, Live, Progress, Reason, Skip, Voted,
        Voting,
    },
    vote::{Cause, Vote},
};

/// State of a branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BranchState {
    /// Its turn has not come, or it [waits](Known::waits).
    Waiting,
    /// It was asked to prepare, to do or to try, and has given no final answer. Also a session
    /// branch until its vote is checked.
    Working,
    /// It voted yes, and nothing is decided.
    Prepared,
    /// It wrote nothing, and is finished.
    ReadOnly,
    /// The step is done.
    Done,
    /// The step is undone.
    Undone,
    /// It holds nothing, and never will.
    NotDone(NotDone),
    /// It may hold something, or may have been called before the node restarted.
    InDoubt,
    /// In doubt, and only an operator can resolve the cause of its participant's answers.
    Stuck,
    /// It has applied the decision.
    Finished,
    /// It ended against the decision.
    Heuristic,
    /// An operator declared how it ended.
    Resolved,
}

/// Why a branch holds nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotDone {
    /// It voted no, or its service refused.
    Refused,
    /// An operator declared that it is not done.
    Declared,
    /// Its call could not be made.
    NotCalled,
    /// No call of it arrived.
    NotReached,
    /// Its turn never came, or it is [skipped](Known::skipped).
    NotBegun,
}

/// Refusals of databases and shards that were never reached.
const UNREACHED_CODES: [&str; 3] = ["unreachable", "resource_down", "unknown_resource"];

impl NotDone {
    /// `aborted` is why the transaction was aborted, `is_called` says that the branch belongs to a
    /// service, and `is_tried` that a call of it was tried.
    pub fn of(name: &str, aborted: Option<&Reason>, is_called: bool, is_tried: bool) -> Self {
        let own = aborted.filter(|reason| reason.branch.as_deref() == Some(name));
        match own.map(|reason| reason.refusal.code.as_str()) {
            Some("service_refused") => Self::Refused,
            Some("declared_undone") => Self::Declared,
            Some("step_timeout" | "vote_timeout" | "wait_timeout") => Self::NotReached,
            Some("require_failed") => Self::NotCalled,
            // A shard refuses with the same code, for business reasons.
            Some("condition_failed")
                if own.is_some_and(|it| it.refusal.cause == Cause::Request) =>
            {
                Self::NotCalled
            }
            Some(code) if UNREACHED_CODES.contains(&code) => Self::NotReached,
            Some(code) if is_called || code == "missing_output" => Self::NotCalled,
            Some(_) => Self::Refused,
            None if is_tried => Self::NotReached,
            None => Self::NotBegun,
        }
    }
}

impl BranchState {
    /// The state of a branch that was asked to prepare, before the decision.
    pub fn voted(vote: Option<&Vote>) -> Self {
        match vote {
            None => Self::Working,
            Some(Vote::Yes(_)) => Self::Prepared,
            Some(Vote::ReadOnly) => Self::ReadOnly,
            Some(Vote::No(_)) => Self::NotDone(NotDone::Refused),
            Some(Vote::Lost(_)) => Self::InDoubt,
        }
    }
}

impl Known {
    /// State of a branch. `at` must be one of its branches.
    pub fn branch_state(&self, live: &Live, at: Index) -> BranchState {
        let fate = &self.branches[usize::from(at)].fate;
        // A stuck branch is still retried. During a call no operator need look at it.
        let is_stuck = matches!(fate, Fate::Stuck(_)) && !live.activity(at).is_called();
        match (fate, &live.voting) {
            (Fate::Heuristic(_), _) => BranchState::Heuristic,
            (Fate::Resolved { .. }, _) => BranchState::Resolved,
            _ if self.skipped(at) == Some(Skip::Refused) => BranchState::NotDone(NotDone::Refused),
            _ if self.skipped(at).is_some() => BranchState::NotDone(NotDone::NotBegun),
            _ if self.waits(at).is_some() => BranchState::Waiting,
            (Fate::Stuck(_), _) if self.wait_period(at).is_some() => BranchState::Stuck,
            _ if self.is_paused(at) => BranchState::Stuck,
            (_, Some(voting)) => voting.branch_state(live, at, is_stuck),
            (_, None) => self.decided_state(live, at, is_stuck),
        }
    }

    /// The answer that makes a branch wait for an operator. The live state may have a newer one
    /// than the log.
    pub fn needs_operator<'a>(&'a self, live: &'a Live, at: Index) -> Option<&'a str> {
        match &self.branches[usize::from(at)].fate {
            Fate::Stuck(recorded) => Some(live.last_answer(at).unwrap_or(recorded)),
            Fate::Heuristic(found) => Some(found),
            Fate::Open | Fate::Applied | Fate::Resolved { .. } | Fate::Rerun(_) => None,
        }
    }

    /// A branch's last answer that was not success.
    pub fn last_answer<'a>(&'a self, live: &'a Live, at: Index) -> Option<&'a str> {
        let is_stuck = matches!(self.branches[usize::from(at)].fate, Fate::Stuck(_));
        let recorded = self.needs_operator(live, at);
        recorded.filter(|_| !is_stuck || !live.activity(at).is_called()).or(live.last_answer(at))
    }

    /// The state after the decision, or while others decide.
    fn decided_state(&self, live: &Live, at: Index, is_stuck: bool) -> BranchState {
        let KnownBranch { vote, fate, .. } = &self.branches[usize::from(at)];
        let kind = self.kind(at);
        let is_over = self.finished
            || *fate == Fate::Applied
            || live.activity(at) == Activity::Finished
            || self.items(at).is_some_and(|items| !items.has_unfinished());
        // A wait only hands its signal over, so it must not be shown as undone.
        let has_undo = self.is_affected(at) && !self.is_wait(at);
        match (kind, vote) {
            (Kind::Deliver, _) if self.is_aborted() != self.is_on_abort(at) => {
                BranchState::NotDone(NotDone::NotBegun)
            }
            (Kind::Step, _) if is_stuck && !is_over && self.is_wait(at) => BranchState::Stuck,
            (Kind::Prepare | Kind::Step, Voted::ReadOnly) => BranchState::ReadOnly,
            (Kind::Prepare | Kind::Step, Voted::No) => BranchState::NotDone(self.not_done(at)),
            (Kind::Step, Voted::Yes) if !has_undo => BranchState::Done,
            // It may be done, and has no undo.
            (Kind::Step, Voted::Unknown) if !has_undo => BranchState::InDoubt,
            (Kind::Step, _) if is_over => BranchState::Undone,
            _ if is_over => BranchState::Finished,
            _ if is_stuck => BranchState::Stuck,
            (Kind::Deliver, _) if !live.has_called(at) => BranchState::Waiting,
            _ => BranchState::InDoubt,
        }
    }

    fn not_done(&self, at: Index) -> NotDone {
        let KnownBranch { name, is_tried, .. } = &self.branches[usize::from(at)];
        let aborted = match &self.decision {
            Some(Decision::Abort(reason)) => Some(reason),
            Some(Decision::Commit) | None => None,
        };
        NotDone::of(name, aborted, self.is_called(at), *is_tried)
    }
}

impl Voting {
    /// The state before the decision, of a run that the log knows.
    fn branch_state(&self, live: &Live, at: Index, is_stuck: bool) -> BranchState {
        let progress = live.progress.get(usize::from(at));
        let is_begun = progress.is_some_and(|entry| entry.is_begun);
        // An older node may have called it before its turn, see `Plan::calls_after_sync`.
        let may_be_done = progress.is_some_and(|entry| entry.may_be_done);
        match (self.kind(at), self.vote(at)) {
            (Kind::Deliver, _) => BranchState::Waiting,
            (Kind::Step, Some(Vote::Yes(_))) => BranchState::Done,
            (Kind::Step, None) if !is_begun && may_be_done => BranchState::InDoubt,
            (_, None) if !is_begun && !self.is_session(at) => BranchState::Waiting,
            (_, None) if is_stuck => BranchState::Stuck,
            (_, vote) => BranchState::voted(vote),
        }
    }
}

impl Live {
    fn last_answer(&self, at: Index) -> Option<&str> {
        self.progress.get(usize::from(at))?.last_answer.as_deref()
    }

    /// Whether a branch was called since the decision.
    fn has_called(&self, at: Index) -> bool {
        let has = |entry: &Progress| entry.activity != Activity::Idle || entry.calls() > 0;
        self.progress.get(usize::from(at)).is_some_and(has)
    }
}
