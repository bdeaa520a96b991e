//! TODO

use alloc::sync::Arc;

use crate::{
    id::{RequestId, RunId},
    machine::{Machine, Output},
    plan::Plan,
    transaction::{
        Answer, Effect, Index, Known, Live, Progress, Record, Saved, Timer, Transaction, Voting,
    },
};

/// One step: the saved state before it, the live state, and the output.
pub(crate) struct Transition<'a> {
    pub(crate) known: Option<&'a Known>,
    pub(crate) live: &'a mut Live,
    pub(crate) out: &'a mut Output<Transaction>,
}

impl<'a> Transition<'a> {
    pub(crate) fn voting_mut(&mut self, run: RunId) -> Option<&mut Voting> {
        self.live.voting.as_mut().filter(|voting| voting.run == run)
    }

    pub(crate) fn answer(&mut self, request: RequestId, answer: Answer) {
        self.out.effect(Effect::Reply { request, answer });
    }

    pub(crate) fn arm_timer(&mut self, timer: Timer, after_ms: u64) {
        self.out.effect(Effect::Arm { timer, after_ms });
    }

    /// The run that is not decided yet, and its plan.
    pub(crate) fn undecided_plan(&self) -> Option<(RunId, Arc<Plan>)> {
        let voting = self.live.voting.as_ref()?;
        Some((voting.run, voting.plan.clone()?))
    }

    /// Forces a record, and continues with the state after it.
    pub(crate) fn force_then(&mut self, record: Record, then: impl FnOnce(&mut Transition<'_>)) {
        self.out.force(record.clone());
        let mut after = Saved { known: self.known.cloned() };
        Transaction::apply(&mut after, &record);
        then(&mut Transition { known: after.known.as_ref(), live: self.live, out: self.out });
    }

    /// The run, if any of its branches has rules.
    pub(crate) fn run_with_rules(&self) -> Option<&'a Known> {
        self.known.filter(|known| known.has_rules())
    }

    /// The progress of `branch`, which must be one of `known`'s.
    pub(crate) fn progress_mut(&mut self, known: &Known, branch: Index) -> &mut Progress {
        self.live.progress.resize(known.branches.len(), Progress::default());
        &mut self.live.progress[usize::from(branch)]
    }
}
