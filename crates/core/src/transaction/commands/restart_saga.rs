//! An operator restarts an aborted run of a saga as its next [try](crate::tries).
//!
//! * The aborted run only records which try follows it. The driver begins that try after the
//!   answer, so `Restarted` is durable by then, and a repeated start or a signal can follow it.
//! * All undos are over before, and none is repeated afterwards: it could revert the new work.
//! * Deliveries that would still announce the abort are cancelled.
//! * A run is restarted once. A repeated command changes nothing.
//! * A cancellation that comes after the abort is recorded, unless the restart was first. So either
//!   its sender learns of the next try, or a restart that respects cancellations is refused.

use alloc::{boxed::Box, string::String, vec::Vec};

use serde::{Deserialize, Serialize};

use crate::{
    id::RequestId,
    machine::{Misfit, require},
    plan::Kind,
    transaction::{
        Activity, Answer, Decision, Fate, Index, Known, Live, Progress, Record, indices,
        transition::Transition,
    },
    vote::Cause,
};

/// The code of an abort on request.
pub(crate) const CALLER_ABORT: &str = "caller_abort";

/// The try that follows a restarted run. After a crash it may not have begun yet.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NextTry {
    /// Its gid.
    pub gid: String,
    /// The version of the saga that it runs.
    pub version: u32,
    /// When the operator asked for it, in ms since 1970.
    pub at_ms: u64,
}

/// Why a run cannot be restarted now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestartRefusal {
    /// It is not an aborted run of a saga, or it is mixed.
    NotAborted,
    /// An undo or a rollback is still to come.
    Undoing,
    /// An undo or a rollback needs an operator, or may have missed a late attempt.
    Stuck,
    /// A do or a delivery was called, and has not answered.
    CallUnderWay,
}

impl RestartRefusal {
    fn answer(self) -> Answer {
        match self {
            Self::NotAborted => Answer::WrongState("only an aborted saga can be restarted"),
            Self::Undoing => Answer::WrongState("its compensations are not finished"),
            Self::Stuck => Answer::WrongState("a compensation needs an operator"),
            Self::CallUnderWay => Answer::CallUnderWay,
        }
    }
}

impl Known {
    /// The word in the summary of a run that has a [next try](Self::next_try).
    pub const RESTARTED: &str = "!restarted";

    /// The try that follows this run, if an operator has restarted it.
    pub fn next_try(&self) -> Option<&NextTry> {
        self.failures_and_restart.as_ref()?.next_try.as_ref()
    }

    /// Whether somebody has asked to abort the run, before it aborted or afterwards.
    pub fn is_cancelled(&self) -> bool {
        let is_reason =
            matches!(&self.decision, Some(Decision::Abort(it)) if it.refusal.code == CALLER_ABORT);
        is_reason || self.failures_and_restart.as_ref().is_some_and(|it| it.is_cancelled)
    }

    /// Returns the deliveries that a restart would cancel.
    ///
    /// # Errors
    /// The run cannot be restarted now.
    pub fn check_restart(&self, live: &Live) -> Result<Vec<Index>, RestartRefusal> {
        if !self.is_aborted() || self.is_mixed() || self.saga().is_none() {
            return Err(RestartRefusal::NotAborted);
        }
        if self.finished {
            return Ok(Vec::new());
        }
        let (deliveries, undos): (Vec<_>, Vec<_>) = indices(self)
            .filter(|at| !self.has_applied_decision(live, *at))
            .partition(|at| self.kind(*at) == Kind::Deliver);
        let is_stuck = |at: &Index| matches!(self.branches[usize::from(*at)].fate, Fate::Stuck(_));
        if undos.iter().any(is_stuck) || self.unreported_late_result().is_some() {
            return Err(RestartRefusal::Stuck);
        }
        if !undos.is_empty() {
            return Err(RestartRefusal::Undoing);
        }
        if indices(self).any(|at| live.activity(at) == Activity::Doing)
            || deliveries.iter().any(|at| live.activity(*at).is_called())
        {
            return Err(RestartRefusal::CallUnderWay);
        }
        Ok(deliveries)
    }

    /// For a run that [can be restarted](Self::check_restart): whether a delivery with
    /// `when: aborted` may have arrived.
    pub fn may_have_announced_abort(&self, live: &Live) -> bool {
        let Some(plan) = self.plan.as_ref().filter(|_| self.is_aborted()) else { return false };
        // Calls are not recorded, so only the process that has written `Reached` can know this.
        let is_unsent = |it: &Progress| it.is_begun && !it.may_be_done && !it.activity.is_called();
        (0..).zip(&plan.branches).any(|(at, planned)| {
            self.is_on_abort(at)
                && self.skipped(at).is_none()
                && !self.is_not_yet_reached(at)
                && (self.finished || !planned.after.iter().any(|before| self.is_pending(*before)))
                && !live.progress.get(usize::from(at)).is_some_and(is_unsent)
        })
    }

    /// Checks that the record `Restarted` fits this state.
    pub(crate) fn check_restarted(&self) -> Result<(), Misfit> {
        require(self.is_aborted(), "the transaction is not aborted")?;
        require(self.next_try().is_none(), "the transaction is restarted already")
    }
}

impl Transition<'_> {
    /// Records a cancellation that could not abort the run any more, or without which a restart
    /// would take the run for one that has failed.
    pub(crate) fn late_cancel_command(&mut self, request: RequestId, reason: String) {
        let is_late = |known: &Known| match &known.decision {
            Some(Decision::Abort(reason)) => reason.refusal.cause != Cause::Business,
            Some(Decision::Commit) => known.plan.is_some(),
            None => known.is_past_no_return(),
        };
        if self.known.is_some_and(|known| {
            is_late(known) && !known.is_cancelled() && known.next_try().is_none()
        }) {
            self.out.force(Record::Cancelled { reason });
        }
        self.answer(request, Answer::Taken);
    }

    pub(crate) fn restart_unless_cancelled(
        &mut self,
        request: RequestId,
        next: Box<NextTry>,
        reason: String,
    ) {
        match self.known.is_some_and(|known| known.is_cancelled() && known.next_try().is_none()) {
            true => self.answer(request, Answer::WrongState("it has just been cancelled")),
            false => self.restart_command(request, next, reason),
        }
    }

    /// Cancels the remaining deliveries, and records the next try.
    pub(crate) fn restart_command(
        &mut self,
        request: RequestId,
        next: Box<NextTry>,
        reason: String,
    ) {
        let known = match self.known {
            Some(known) if known.next_try().is_some() => {
                return self.answer(request, Answer::Taken);
            }
            Some(known) if known.is_erased() => {
                return self.answer(request, Answer::WrongState("its input is erased"));
            }
            Some(known) => known,
            None if self.live.voting.is_some() => {
                return self.answer(request, RestartRefusal::NotAborted.answer());
            }
            None => return self.answer(request, Answer::NoSuchTransaction),
        };
        let deliveries = match known.check_restart(self.live) {
            Ok(deliveries) => deliveries,
            Err(refusal) => return self.answer(request, refusal.answer()),
        };
        let first = self.out.records().len();
        // The last one comes first: if the log ends between these records, no later delivery has
        // got its turn by them.
        for branch in deliveries.into_iter().rev() {
            *self.progress_mut(known, branch) = Progress::default();
            self.out.force(Record::Skipped { branch, cancelled: Some(reason.clone()) });
        }
        self.out.force(Record::Restarted { next, reason });
        self.carry_out_decision(&known.after_records(&self.out.records()[first..]));
        self.answer(request, Answer::Taken);
    }
}
