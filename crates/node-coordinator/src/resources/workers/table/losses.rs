//! Counts how often each call of a run has lost its worker, to find an input that kills workers (a
//! poison message). Such an input takes all other calls in the worker along, and those must not use
//! up their attempts for it. So a loss counts against a call only once the call is a *suspect*, and
//! no two suspects share a worker. `CallTable` keeps one `Losses` for each run.

use std::sync::Arc;

use super::run::{CallEnding, FunctionCall, LATE_OUTPUT_LEASES, Purpose, RunClock};

/// After so many losses a call is a suspect.
const FREE_LOSSES: u32 = 2;

struct LossCount {
    branch: Arc<str>,
    purpose: Purpose,
    count: u32,
    /// When its call was last in the table.
    seen_at: u64,
}

impl LossCount {
    fn is_of<C>(&self, call: &FunctionCall<C>) -> bool {
        self.branch == call.branch && self.purpose == call.purpose
    }
}

#[derive(Default)]
pub(super) struct Losses(Vec<LossCount>);

impl Losses {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn is_suspect<C>(&self, call: &FunctionCall<C>) -> bool {
        self.0.iter().any(|it| it.is_of(call) && it.count >= FREE_LOSSES)
    }

    pub(super) fn note<C, R>(&mut self, call: &FunctionCall<C>, ending: &CallEnding<R>, now: u64) {
        match (ending, self.0.iter().position(|it| it.is_of(call))) {
            (CallEnding::Returned(_), Some(at)) => _ = self.0.swap_remove(at),
            (CallEnding::Lost { was_stopping: true, .. }, _) => {}
            (CallEnding::Lost { .. }, Some(at)) => self.0[at].count += 1,
            (CallEnding::Lost { .. }, None) => self.0.push(LossCount {
                branch: Arc::clone(&call.branch),
                purpose: call.purpose,
                count: 1,
                seen_at: now,
            }),
            _ => {}
        }
    }

    /// The table does not learn of a run's end, so a count ends when its call has long been absent.
    pub(super) fn expire<C>(&mut self, calls: &[FunctionCall<C>], time: RunClock) {
        self.0.retain_mut(|losses| {
            if calls.iter().any(|call| losses.is_of(call)) {
                losses.seen_at = time.now;
            }
            time.now <= losses.seen_at + LATE_OUTPUT_LEASES * time.lease_ms
        });
    }
}
