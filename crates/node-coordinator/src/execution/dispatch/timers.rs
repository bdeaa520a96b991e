//! Arms the timers that the transaction machines ask for: retries, timeouts, deadlines and waits.
//! Retries get jitter, so that the calls that failed together do not all return together. Each
//! timer is kept in the run table, so that it can be disarmed when its run ends. A timer that could
//! abort a transaction which waits for an operator after a data loss is deferred.

use std::sync::Arc;

use handfast_core::{id::RunId, plan::Patience, retry, transaction::Timer};
use handfast_runtime::Armed;

use super::Turn;
use crate::{execution::reply_timeouts::may_hold_locks, runs::ResourceIndex};

/// The longest wait of the default retry policies.
const LONG_WAIT_MS: u64 = Patience::UNTIL_DONE.cap_ms;

impl Turn<'_> {
    pub(super) fn arm_after(&mut self, gid: Arc<str>, timer: Timer, after_ms: u64) {
        if let Timer::Retry(_, branch) = timer
            && self.known(&gid).is_some_and(|known| known.has_left_order(branch))
        {
            // No other effect tells that a delivery has become stuck.
            self.settle_queues(&gid);
        }
        self.warn_if_stuck(&gid, timer);
        let cap_ms = self.cap_ms(&gid, timer, after_ms);
        // A longer wait is one that the service has asked for, so its return does not end it.
        let is_asked_for = matches!(timer, Timer::Retry(..)) && after_ms > cap_ms.max(LONG_WAIT_MS);
        let awaited = self.awaited(&gid, timer).filter(|_| !is_asked_for);
        if self.defer_if_held(&gid, timer, || self.execution.runs.now_ms().saturating_add(after_ms))
        {
            return;
        }
        let after_ms = jittered(timer, after_ms, || cap_ms);
        let armed = match timer {
            // A test that skips a day must not time out the calls that run meanwhile.
            Timer::Votes(_) | Timer::Lead(_) => {
                self.execution.runs.driver().arm(after_ms, gid, timer)
            }
            _ => self.execution.runs.driver().arm_pause(after_ms, gid, timer),
        };
        self.keep(timer, armed, awaited);
    }

    pub(super) fn arm_at(&mut self, gid: Arc<str>, timer: Timer, at_ms: u64) {
        // After a restart, this is the first sign of an open transaction.
        self.execution.isolation.watch_sessions(self.partition, &gid);
        if self.defer_if_held(&gid, timer, || at_ms) {
            return;
        }
        let known = self.partition.machine(&gid).and_then(|it| it.0.known.as_ref());
        if let (Timer::Due(_, branch, _), Some(known)) = (timer, known)
            && self.execution.held_timeout_ms(known, branch).is_some()
        {
            return self.keep(timer, self.execution.runs.wake_at(&gid, at_ms), None);
        }
        let plan = known.and_then(|known| known.plan.as_ref());
        let driver = self.execution.runs.driver();
        let is_plain = plan.is_some_and(|plan| !plan.has_rules());
        let wait = if let Timer::Due(_, at, _) = timer { Some(at) } else { None };
        let armed = match is_plain {
            // Its deadline must not queue behind the timers of waits, which may be slowed down.
            true => {
                driver.arm_pause(at_ms.saturating_sub(self.execution.runs.now_ms()), gid, timer)
            }
            false if plan.is_none_or(|plan| may_hold_locks(plan, wait)) => {
                driver.arm_at(at_ms, gid, timer)
            }
            false => driver.arm_after_reads(at_ms, gid, timer),
        };
        self.keep(timer, armed, None);
    }

    fn keep(&self, timer: Timer, armed: Armed, awaited: Option<ResourceIndex>) {
        if let Some(useless) =
            self.execution.runs.table().keep_timer(run_of(timer), timer, armed, awaited)
        {
            self.execution.runs.driver().disarm(useless);
        }
    }

    /// Whether a timer could abort a transaction that waits for an operator, and so is not armed.
    fn defer_if_held(&self, gid: &str, timer: Timer, at_ms: impl FnOnce() -> u64) -> bool {
        if matches!(timer, Timer::Retry(..) | Timer::Lead(_)) {
            return false;
        }
        let run = run_of(timer);
        // If the transaction can ask its caller's service, the deadline only causes that question.
        self.execution.runs.loss().is_before(run)
            && self.awaited(gid, timer).is_none()
            && self.execution.runs.loss().defer_timer_if_held(gid, run, timer, at_ms())
    }

    fn warn_if_stuck(&mut self, gid: &str, timer: Timer) {
        let known = self.partition.machine(gid).and_then(|(saved, _)| saved.known.as_ref());
        let Some(known) = known else { return };
        match timer {
            Timer::Retry(_, branch) => self.stuck_log.tried_again(gid, known, branch),
            // If the members have forgotten a run, all its branches are stuck.
            Timer::Lead(_) => {
                for branch in (0..).take(known.branches.len()) {
                    self.stuck_log.tried_again(gid, known, branch);
                }
            }
            Timer::Votes(_) | Timer::Deadline(_) | Timer::ExtendedDeadline(..) | Timer::Due(..) => {
            }
        }
    }

    /// The resource that is called again when a timer expires.
    fn awaited(&self, gid: &str, timer: Timer) -> Option<ResourceIndex> {
        let known = self.partition.machine(gid)?.0.known.as_ref()?;
        let name = match timer {
            Timer::Retry(_, branch) => &known.branches.get(usize::from(branch))?.resource,
            Timer::Deadline(_) => &known.plan.as_ref()?.terms.ask.as_ref()?.resource,
            Timer::Votes(_) | Timer::Lead(_) | Timer::ExtendedDeadline(..) | Timer::Due(..) => {
                return None;
            }
        };
        self.execution.resources.index_of(name)
    }

    /// The longest wait before a retry of a branch. A tenth of a reservation's time is left for its
    /// last try; the jitter of the waits before must not use that up.
    fn cap_ms(&self, gid: &str, timer: Timer, after_ms: u64) -> u64 {
        let Timer::Retry(_, branch) = timer else { return retry::CAP_MS };
        let machine = self.partition.machine(gid);
        let plan = machine.and_then(|(saved, _)| saved.known.as_ref()?.plan.as_ref());
        let planned = plan.and_then(|plan| Some((plan, plan.branches.get(usize::from(branch))?)));
        let is_voting = machine.is_some_and(|(_, live)| live.voting.is_some());
        match planned {
            None => retry::CAP_MS,
            Some((plan, planned)) if is_voting && plan.reserves(branch) => {
                planned.patience.cap_ms.min(after_ms + plan.terms.timeout_ms / 100)
            }
            Some((_, planned)) if is_voting => planned.patience.cap_ms,
            Some((_, planned)) => planned.persistence.cap_ms,
        }
    }
}

fn run_of(timer: Timer) -> RunId {
    match timer {
        Timer::Votes(run) | Timer::Lead(run) | Timer::Deadline(run) => run,
        Timer::Retry(run, _) | Timer::ExtendedDeadline(run, _) | Timer::Due(run, ..) => run,
    }
}

/// Adds up to a quarter to the wait before a retry, different for each branch, but not beyond the
/// longest wait. A longer wait that a service asked for stays as it is, and so do deadlines.
fn jittered(timer: Timer, after_ms: u64, cap_ms: impl FnOnce() -> u64) -> u64 {
    match timer {
        Timer::Votes(_) | Timer::Lead(_) | Timer::Due(..) => after_ms,
        Timer::Deadline(_) | Timer::ExtendedDeadline(..) => after_ms,
        Timer::Retry(run, branch) => {
            let mixed = (run.number.wrapping_mul(31) + u64::from(branch)).wrapping_mul(0x9e37_79b9);
            let more = (mixed >> 7) % (after_ms / 4 + 1);
            (after_ms + more).min(cap_ms().max(after_ms))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wait_is_spread_but_not_beyond_the_longest() {
        let waits = |after_ms: u64| -> Vec<u64> {
            let retry = |number| Timer::Retry(RunId { epoch: 1, number }, 0);
            (0..100).map(|number| jittered(retry(number), after_ms, || 1_100)).collect()
        };
        let range = |waits: Vec<u64>| (waits.iter().min().copied(), waits.iter().max().copied());
        let (least, most) = range(waits(800));
        assert!(
            least >= Some(800) && most > Some(900) && most <= Some(1_000),
            "{least:?} {most:?}"
        );
        assert_eq!(range(waits(1_000)).1, Some(1_100));
        assert_eq!(range(waits(1_100)), (Some(1_100), Some(1_100)));
        assert_eq!(range(waits(5_000)), (Some(5_000), Some(5_000)), "a service asked for it");
        let run = RunId { epoch: 1, number: 7 };
        assert_eq!(jittered(Timer::Deadline(run), 700, || 1_100), 700);
    }
}
