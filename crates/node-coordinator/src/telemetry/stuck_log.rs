//! Writes a warning to the node's log output when a branch becomes stuck or a step is paused,
//! because an operator must then act.
//!
//! A stuck branch is still retried, and a warning for each retry would flood the output. So
//! [`StuckLog`] remembers the branches that it has reported, and warns once each time that a branch
//! becomes stuck. Ids and numbers are removed from the quoted error.

use std::collections::BTreeSet;

use handfast_core::{
    id::RunId,
    share::Blocks,
    transaction::{Fate, Index, Known},
};

use super::troubles::pattern::pattern;
use crate::model::functions::without_exception;

/// The stuck branches that were logged. There are no more of them than branches of open runs.
#[derive(Default)]
pub(crate) struct StuckLog(BTreeSet<(RunId, Index)>, Blocks);

impl StuckLog {
    /// Must be called when a branch is to be retried. Warns if the branch is stuck and this was not
    /// logged yet.
    pub(crate) fn tried_again(&mut self, gid: &str, known: &Known, branch: Index) {
        let Some(at) = known.branches.get(usize::from(branch)) else { return };
        let Some(answer) = self.unlogged_answer(known.run, branch, &at.fate) else { return };
        // The answer may repeat the input, such as a card number, and many people read a log.
        let answer = pattern(without_exception(known, branch, answer));
        let branch = &*at.name;
        let resource = &*at.resource;
        tracing::warn!(
            gid,
            branch,
            resource,
            answer,
            "a branch is stuck and waits for an operator: fix its resource and `handfast tx \
             retry` it, or `tx edit` or `tx resolve` it; `handfast tx show` says more"
        );
    }

    /// The answer of a stuck branch, if it was not logged since the branch became stuck.
    fn unlogged_answer<'f>(
        &mut self,
        run: RunId,
        branch: Index,
        fate: &'f Fate,
    ) -> Option<&'f str> {
        match fate {
            Fate::Stuck(answer) => self.0.insert((run, branch)).then_some(answer),
            _ => {
                self.0.remove(&(run, branch));
                None
            }
        }
    }

    /// Forgets the runs that have moved to another node, if this node's blocks (hash slots) have
    /// changed since the last call.
    pub(crate) fn follow(&mut self, blocks: Blocks, is_here: impl Fn(RunId) -> bool) {
        if std::mem::replace(&mut self.1, blocks) != blocks {
            self.0.retain(|(run, _)| is_here(*run));
        }
    }

    /// Forgets the branches of a run that is over.
    pub(crate) fn close(&mut self, run: RunId) {
        let of_run = self.0.range((run, 0)..=(run, Index::MAX)).copied();
        for one in of_run.collect::<Vec<_>>() {
            self.0.remove(&one);
        }
    }
}

/// Warns that a step is paused. Such a step is not retried, so [`StuckLog`] never hears of it.
pub(super) fn warn_of_pause(gid: &str, known: &Known, branch: Index) {
    let Some(step) = known.branches.get(usize::from(branch)) else { return };
    let Fate::Stuck(answer) = &step.fate else { return };
    let answer = pattern(without_exception(known, branch, answer));
    tracing::warn!(
        gid,
        branch = &*step.name,
        resource = &*step.resource,
        answer,
        "a step cannot go on, and its run is paused: fix the cause and `handfast tx retry` it, or \
         `tx abort` it; `handfast tx show` says more"
    );
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_branch_that_stays_stuck_is_told_once() {
        let mut stuck_log = StuckLog::default();
        let run = RunId { epoch: 1, number: 7 };
        let other = RunId { epoch: 1, number: 8 };
        let stuck = Fate::Stuck("400".into());
        assert_eq!(stuck_log.unlogged_answer(run, 0, &Fate::Open), None);
        assert_eq!(stuck_log.unlogged_answer(run, 0, &stuck), Some("400"));
        assert_eq!(stuck_log.unlogged_answer(run, 0, &stuck), None);
        assert_eq!(stuck_log.unlogged_answer(run, 1, &stuck), Some("400"));
        assert_eq!(stuck_log.unlogged_answer(other, 0, &stuck), Some("400"));
        assert_eq!(stuck_log.unlogged_answer(run, 0, &Fate::Open), None, "it goes on");
        assert_eq!(stuck_log.unlogged_answer(run, 0, &stuck), Some("400"), "and is stuck anew");
        stuck_log.close(run);
        assert_eq!(stuck_log.0.iter().collect::<Vec<_>>(), [&(other, 0)]);
    }
}
