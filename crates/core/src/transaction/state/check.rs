//! Checks that a record fits the saved state to which it is about to be applied; see
//! [`Machine::check`](crate::machine::Machine::check).
//!
//! A record that does not fit shows a bug or a damaged log. A repeated outcome, `Sealed` or
//! `Finished` fits, because it contradicts nothing. No rule reads the work of a branch, which may
//! be erased from the log.

use crate::{
    machine::{Misfit, require},
    transaction::{Case, Decision, Index, ItemIndex, Known, Record, Saved},
};

impl Saved {
    pub(crate) fn check(&self, record: &Record) -> Result<(), Misfit> {
        match (&self.known, record) {
            (Some(known), _) => known.check(record),
            (None, Record::Delegated(_) | Record::Begun { .. } | Record::PreCommitted { .. })
            | (None, Record::Decided { case: Some(_), .. } | Record::Erased { .. }) => Ok(()),
            (None, _) => Err(Misfit("no record has begun the transaction")),
        }
    }
}

impl Known {
    /// The match lists every kind of record, so that a new kind does not compile without its rule.
    fn check(&self, record: &Record) -> Result<(), Misfit> {
        let planned = require(self.plan.is_some(), "the transaction has no plan");
        let decided = require(self.decision.is_some(), "the transaction is not decided");
        let undecided = require(self.decision.is_none(), "the transaction is decided already");
        let unfinished = require(!self.finished, "the transaction is finished");
        let has = |branch: &Index| self.check_branch(*branch);
        match record {
            Record::Delegated(_) | Record::Begun { .. } | Record::PreCommitted { .. } => {
                Err(Misfit("the transaction has begun already"))
            }
            Record::Decided { decision, case } => self.check_decision(decision, case.as_ref()),
            Record::Finished => decided,
            Record::Added(_) | Record::AddedWith { .. } => {
                planned.and(undecided).and(require(!self.sealed, "the transaction is sealed"))
            }
            Record::Sealed | Record::AskedBack | Record::AskStuck { .. } => planned.and(undecided),
            Record::Claimed { .. } | Record::Promised { .. } | Record::Accepted { .. } => {
                require(self.protocol.is_some(), "the transaction has no commit protocol")
            }
            Record::Stuck { branch, .. } => has(branch),
            // An operator may also resolve the branch to which the decision is delegated.
            Record::Resolved { branch, .. } => has(branch).and(unfinished),
            Record::Applied { branch, .. } | Record::Found { branch, .. } => {
                has(branch).and(decided)
            }
            Record::Heuristic { branch, .. } => has(branch).and(decided).and(unfinished),
            Record::Rerun { branch, .. } => {
                has(branch).and(decided).and(unfinished)?;
                require(!self.is_aborted(), "the transaction is aborted")
            }
            Record::Edited { branch, .. } => has(branch).and(planned).and(unfinished),
            Record::Returned { branch, .. } => has(branch).and(planned).and(undecided),
            // Results may come late, and a recovered commit records some after the abort.
            Record::Done { branch, .. }
            | Record::Reached { branch }
            | Record::Skipped { branch, .. }
            | Record::Refused { branch, .. }
            | Record::Waiting { branch, .. }
            | Record::TimedOut { branch }
            | Record::Signalled { branch, .. }
            | Record::Replied { branch, .. }
            | Record::Responded { branch, .. } => has(branch).and(planned),
            Record::Listed { branch, .. } => {
                require(self.rules(*branch).is_some(), "its branch has no rules")
            }
            Record::ItemEnded { branch, item, .. } => self.check_item(*branch, *item),
            Record::Paused { branch, .. } => has(branch).and(planned).and(undecided),
            Record::Resumed { branch } => require(self.is_paused(*branch), "it is not paused"),
            Record::LateResult { branch, .. } => {
                has(branch).and(planned).and(unfinished)?;
                require(self.is_aborted(), "the transaction is not aborted")
            }
            Record::Rescheduled { branch, .. } => {
                require(self.wait_period(*branch).is_some(), "its branch does not wait")
            }
            Record::Failed { failure } => has(&failure.branch).and(planned),
            Record::Restarted { .. } => self.check_restarted(),
            Record::Cancelled { .. } => {
                require(self.decision.is_some() || self.is_past_no_return(), "it can still abort")
            }
            Record::Erased { .. } => require(self.finished, "the transaction is not finished"),
            Record::Extended { .. } => planned.and(undecided),
            Record::Queued | Record::LeftQueue { .. } => {
                require(self.is_queued(), "the transaction is not queued")
            }
        }
    }

    fn check_branch(&self, branch: Index) -> Result<(), Misfit> {
        require(usize::from(branch) < self.branches.len(), "its branch does not exist")
    }

    fn check_item(&self, branch: Index, item: ItemIndex) -> Result<(), Misfit> {
        let state = self.items(branch).and_then(|items| items.state(item));
        require(state.is_some(), "its item does not exist")
    }

    /// A decision must be about this run and its branches, and must not contradict an earlier one.
    fn check_decision(&self, decision: &Decision, case: Option<&Case>) -> Result<(), Misfit> {
        if let Some(case) = case {
            require(case.run == self.run, "it decides another run")?;
            require(case.branches.len() == self.branches.len(), "it decides other branches")?;
        }
        let holds = match (&self.decision, decision) {
            (Some(Decision::Commit), Decision::Abort(_)) => false,
            // Only a recovered commit replaces an abort, and that always brings the votes.
            (Some(Decision::Abort(_)), Decision::Commit) => {
                case.is_some() && self.accepts_decision(decision)
            }
            _ => true,
        };
        require(holds, "it would change the decision")
    }
}
