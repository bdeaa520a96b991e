//! Classifies failed calls, and retries the calls that must succeed.
//!
//! A call *must succeed* after the decision (a commit, rollback, undo or delivery) and past the
//! point of no return. Its failure cannot abort the run, so it is repeated for ever. When its retry
//! limits are used up, the branch is recorded as `Stuck`, which alerts an operator, and the retries
//! go on. The retries of a do that may still abort the run are in `steps/do_results.rs`.

use alloc::{format, string::String};

use crate::{
    id::RunId,
    limits::REASON_BYTES_MAX,
    plan::Patience,
    retry,
    transaction::{
        Activity, Fate, Index, Known, PauseFacts, Record, Timer, transition::Transition,
    },
    vote::RetryAfter,
};

/// A call that failed, and must be repeated.
pub(crate) struct FailedCall {
    /// The participant's response, or the error, as shown to operators.
    pub(crate) detail: String,
    /// Whether the call counts as a try, and whether it needs an operator.
    pub(crate) kind: FailureKind,
    /// Least wait before the next call, in ms.
    pub(crate) after_ms: u64,
}

/// How a call failed.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum FailureKind {
    /// It is not known whether it succeeded.
    Unknown,
    /// It does not count as a try: the call did not arrive, the service did not take it, or the
    /// service still works on an earlier one.
    Unsent,
    /// The response makes no sense, so an operator must look at it.
    Broken,
}

impl FailedCall {
    pub(crate) fn unknown(detail: String) -> Self {
        Self { detail, kind: FailureKind::Unknown, after_ms: 0 }
    }

    pub(crate) fn unsent(detail: String) -> Self {
        Self { detail, kind: FailureKind::Unsent, after_ms: 0 }
    }

    pub(crate) fn broken(detail: String) -> Self {
        Self { detail, kind: FailureKind::Broken, after_ms: 0 }
    }
}

impl From<RetryAfter> for FailedCall {
    fn from(later: RetryAfter) -> Self {
        let is_failed = later.may_be_done && !later.is_worked_on;
        let kind = if is_failed { FailureKind::Unknown } else { FailureKind::Unsent };
        Self { detail: later.detail, kind, after_ms: later.after_ms }
    }
}

impl Transition<'_> {
    /// Retries a call that must succeed. When its tries are used up, the branch is stuck.
    pub(crate) fn retry_required_call(&mut self, known: &Known, branch: Index, failed: FailedCall) {
        let persistence = known.plan.as_ref().and_then(|plan| {
            plan.branches.get(usize::from(branch)).map(|planned| &planned.persistence)
        });
        let progress = self.progress_mut(known, branch);
        let FailedCall { detail, kind, after_ms } = failed;
        progress.count_failure(kind);
        progress.last_answer = Some(detail.as_str().into());
        if after_ms == RetryAfter::NEVER {
            self.pause(known, branch, &detail, PauseFacts::default());
            // No call follows this timer, but the driver learns from it that the branch is stuck.
            return self.schedule_retry(known.run, branch, retry::CAP_MS);
        }
        let calls = progress.calls();
        let (wait_ms, is_over) = match persistence {
            _ if kind == FailureKind::Broken => {
                (persistence.map_or(retry::CAP_MS, |persistence| persistence.cap_ms), true)
            }
            Some(persistence) => {
                let wait_ms = persistence.wait_ms(calls).max(after_ms);
                progress.spent_ms = progress.spent_ms.saturating_add(wait_ms);
                (wait_ms, persistence.is_over(progress.tries, progress.spent_ms))
            }
            None => (retry::backoff_ms(calls).max(after_ms), false),
        };
        self.schedule_retry(known.run, branch, wait_ms);
        let is_new =
            matches!(known.branches[usize::from(branch)].fate, Fate::Open | Fate::Rerun(_));
        if is_over && is_new {
            let stuck = Record::stuck(branch, detail);
            self.out.note(stuck.clone());
            self.answer_callers_stuck();
            if known.may_be_passed_over(branch) {
                self.carry_out_decision_after(known, &stuck);
            }
        }
    }

    /// Arms the timer for a branch's next call. The branch must have an entry in `Live::progress`.
    pub(crate) fn schedule_retry(&mut self, run: RunId, branch: Index, wait_ms: u64) {
        let progress = &mut self.live.progress[usize::from(branch)];
        progress.activity = Activity::Waiting;
        progress.queued = None;
        self.arm_timer(Timer::Retry(run, branch), wait_ms);
    }

    /// Repeats a branch's do, or sends the decision to it again. An operator's retry also comes
    /// here.
    pub(crate) fn on_retry_timer(&mut self, run: RunId, branch: Index) {
        if self.try_retry_do(run, branch) {
            return;
        }
        let known =
            self.finishing_run(run).filter(|known| usize::from(branch) < known.branches.len());
        if let Some(known) = known {
            self.progress_mut(known, branch).end_wait();
            self.send_decision(known, branch);
        }
    }

    /// The service still works on a call that must succeed, so it is asked again later. That is no
    /// failure, but after the time limit the branch is stuck, so that an operator notices it.
    pub(crate) fn poll_call_in_progress(&mut self, known: &Known, branch: Index, after_ms: u64) {
        self.progress_mut(known, branch).last_answer = Some("in progress".into());
        let Some(plan) = known.plan.as_ref().filter(|_| known.is_called(branch)) else {
            return self.schedule_retry(known.run, branch, after_ms);
        };
        let persistence = &plan.branches[usize::from(branch)].persistence;
        let poll = known.polling(branch).filter(|_| known.decision.is_none());
        let within_ms = poll.map(|poll| poll.within_ms).or(persistence.within_ms);
        let progress = self.progress_mut(known, branch);
        // A long wait that was asked for does not use up a default limit at once.
        let counted_ms =
            if within_ms.is_some() { after_ms } else { after_ms.min(Patience::UNTIL_DONE.cap_ms) };
        progress.spent_ms = progress.spent_ms.saturating_add(counted_ms);
        if progress.spent_ms < within_ms.unwrap_or(IN_PROGRESS_MS_MAX) {
            return self.schedule_retry(known.run, branch, after_ms);
        }
        self.schedule_retry(known.run, branch, after_ms.max(persistence.cap_ms));
        self.mark_stuck(known, branch, "in progress for longer than its time limit".into());
    }

    /// Records that a branch needs an operator and tells the callers, unless its fate is known
    /// already.
    pub(crate) fn mark_stuck(&mut self, known: &Known, branch: Index, detail: String) {
        if known.branches[usize::from(branch)].fate == Fate::Open {
            self.out.note(Record::stuck(branch, detail));
            self.answer_callers_stuck();
        }
    }
}

/// A call that must succeed is stuck after it was in progress for this long, in ms, unless its
/// branch has another limit.
const IN_PROGRESS_MS_MAX: u64 = 3_600_000;

/// A refusal of a call that must succeed needs an operator, like a response that makes no sense.
pub(crate) fn refusal_as_failure(message: &str) -> FailedCall {
    // A service's refusal may be as long as an output.
    let end = message.floor_char_boundary(REASON_BYTES_MAX);
    FailedCall::broken(format!("it refused: {}", &message[..end]))
}
