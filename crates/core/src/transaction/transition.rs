//! The context in which the machine handles one input, and the helpers that all phases share.
//!
//! Every handler is a method of [`Transition`]. A record that a handler writes does not change
//! `known`, because the driver applies records only after the step. A handler that needs the state
//! after its record uses [`Transition::force_then`].

use alloc::sync::Arc;

use crate::{
    id::{RequestId, RunId},
    machine::{Machine, Output},
    plan::Plan,
    transaction::{
        Answer, Effect, Index, Known, Live, Progress, Record, Saved, Timer, Transaction, Voting,
    },
};

/// The handling of one input: it reads the saved state, changes the live state, and collects
/// records and effects.
pub(crate) struct Transition<'a> {
    /// The saved state; `None` while the transaction has no record.
    pub(crate) known: Option<&'a Known>,
    /// The state that a crash loses.
    pub(crate) live: &'a mut Live,
    /// The records and effects that are requested so far.
    pub(crate) out: &'a mut Output<Transaction>,
}

impl<'a> Transition<'a> {
    /// The undecided run, if it has this id. An input that names another run is late.
    pub(crate) fn voting_mut(&mut self, run: RunId) -> Option<&mut Voting> {
        self.live.voting.as_mut().filter(|voting| voting.run == run)
    }

    /// Answers a caller's request, once this step's forced records are durable.
    pub(crate) fn answer(&mut self, request: RequestId, answer: Answer) {
        self.out.effect(Effect::Reply { request, answer });
    }

    /// Asks the driver to fire a timer after this time.
    pub(crate) fn arm_timer(&mut self, timer: Timer, after_ms: u64) {
        self.out.effect(Effect::Arm { timer, after_ms });
    }

    /// The run that is not decided yet, and its plan.
    pub(crate) fn undecided_plan(&self) -> Option<(RunId, Arc<Plan>)> {
        let voting = self.live.voting.as_ref()?;
        Some((voting.run, voting.plan.clone()?))
    }

    /// Forces a record, and calls `then` with a copy of the saved state to which the record is
    /// applied.
    pub(crate) fn force_then(&mut self, record: Record, then: impl FnOnce(&mut Transition<'_>)) {
        self.out.force(record.clone());
        let mut after = Saved { known: self.known.cloned() };
        Transaction::apply(&mut after, &record);
        then(&mut Transition { known: after.known.as_ref(), live: self.live, out: self.out });
    }

    /// The saved state, if any branch has [rules](crate::rules).
    pub(crate) fn run_with_rules(&self) -> Option<&'a Known> {
        self.known.filter(|known| known.has_rules())
    }

    /// The live progress of a branch, which is created if it is missing. The branch must exist.
    pub(crate) fn progress_mut(&mut self, known: &Known, branch: Index) -> &mut Progress {
        self.live.progress.resize(known.branches.len(), Progress::default());
        &mut self.live.progress[usize::from(branch)]
    }
}
