//! Tests the call table with fixed examples. They cover the order in which workers get calls, and
//! the rules for functions that hang or kill their workers.

use std::sync::Arc;

use tokio::sync::Semaphore;

use super::{CallEnding, CallLease, CallTable, FunctionCall, LeaseHolder, Purpose, TakeLimits};

const LEASE_MS: u64 = 10;
const TIMEOUT_MS: u64 = 5;

/// The caller is the run's number, which is also its gid.
struct World {
    table: CallTable<u64, ()>,
    worker: Arc<str>,
    window: Arc<Semaphore>,
    /// The leases that the worker renews.
    running: Vec<CallLease>,
}

impl World {
    const WINDOW: usize = 100;

    fn new() -> Self {
        Self {
            table: CallTable::new(LEASE_MS, 0, |_| 0),
            worker: "one".into(),
            window: Arc::new(Semaphore::new(Self::WINDOW)),
            running: Vec::new(),
        }
    }

    fn add(&mut self, runs: impl IntoIterator<Item = u64>, step: &str, purpose: Purpose) {
        let (saga, step) = step.split_once('/').unwrap();
        for run in runs {
            let function = (saga.into(), step, purpose);
            let mut call = FunctionCall::new(((1, run), step.into()), function, TIMEOUT_MS, run);
            call.permit = Arc::clone(&self.window).try_acquire_owned().ok();
            self.table.add(&run.to_string().into(), call);
        }
    }

    /// The worker has 8 places, and the run 99 is outside its scope.
    fn take_within(&mut self, most: usize, mut limits: TakeLimits) -> Vec<u64> {
        let sagas = ["mail@1".to_owned(), "order@1".to_owned()];
        let is_in_scope = |gid: &str| gid != "99";
        self.table.restrict(&mut limits, &self.worker, 8);
        let has_calls = self.table.has_calls(&sagas, &limits, is_in_scope);
        let mut runs = Vec::new();
        self.table.take((&self.worker, &sagas, most), limits, is_in_scope, 0, |lease, run, _| {
            self.running.push(lease);
            runs.push(*run);
            true
        });
        assert_eq!(has_calls, !runs.is_empty());
        runs
    }

    fn take(&mut self, most: usize) -> Vec<u64> {
        self.take_within(most, TakeLimits::default())
    }

    fn fail_oldest(&mut self) {
        let holder = LeaseHolder {
            worker: &self.worker,
            is_taken_over: false,
            was_silent: false,
            is_stopping: false,
        };
        self.table.report(&self.running.remove(0), holder, Some(((), false)));
    }

    /// Lets every attempt become overdue or lost, and returns the endings since the last time.
    fn wait(&mut self) -> Vec<CallEnding<()>> {
        let holder = LeaseHolder {
            worker: &self.worker,
            is_taken_over: false,
            was_silent: false,
            is_stopping: false,
        };
        for _ in 0..=TIMEOUT_MS + LEASE_MS {
            self.running.iter().for_each(|lease| _ = self.table.renew(lease, holder));
            self.table.advance_clock(1);
        }
        self.table.take_changes().ended.into_iter().map(|(_, ending)| ending).collect()
    }

    fn permits_held(&self) -> usize {
        Self::WINDOW - self.window.available_permits()
    }
}

#[test]
fn undos_come_first_and_sagas_take_turns_across_requests() {
    let mut world = World::new();
    world.add(0..50, "mail@1/send", Purpose::Step);
    world.add([52, 50], "order@1/ship", Purpose::Step);
    world.add([51], "order@1/charge", Purpose::Step);
    world.add([60], "order@1/charge", Purpose::Undo);
    assert_eq!([(); 4].map(|()| world.take(1)), [[60], [0], [50], [1]]);
    assert_eq!(world.take(5), [51, 2, 52, 3, 4]);
}

#[test]
fn a_limit_holds_only_for_the_dos_of_its_step_and_keeps_their_backlog_asleep() {
    let mut world = World::new();
    world.add(0..5, "order@1/mail", Purpose::Delivery);
    world.add([5, 99], "order@1/charge", Purpose::Step);
    world.add([6], "order@1/mail", Purpose::Undo);
    let limits = |count| TakeLimits::new([("order@1/mail".into(), count)].into(), false);
    assert_eq!(world.take_within(8, limits(2)), [6, 0, 1, 5]);
    assert!(world.take_within(8, limits(0)).is_empty());
    assert_eq!(world.permits_held(), 3);
}

#[test]
fn two_attempts_hang_at_most_and_their_undo_is_blocked_once() {
    let mut world = World::new();
    for handed_out in [1, 1, 0] {
        world.add([0], "order@1/charge", Purpose::Step);
        assert_eq!(world.take(8).len(), handed_out);
        assert_eq!(world.wait(), [CallEnding::Overdue("one".into())]);
    }
    assert_eq!(world.table.overdue().count(), 2);
    world.add([0], "order@1/charge", Purpose::Undo);
    assert!(matches!(world.wait()[..], [CallEnding::Blocked { timeout_ms: TIMEOUT_MS, .. }]));
    world.add([0], "order@1/charge", Purpose::Undo);
    world.fail_oldest();
    assert!(world.wait().is_empty() && world.take(8).is_empty());
    assert_eq!(world.permits_held(), 0);
    world.fail_oldest();
    assert_eq!(world.take(8), [0]);
}

#[test]
fn a_step_that_hangs_in_half_of_the_places_goes_to_other_workers() {
    let mut world = World::new();
    world.add(0..6, "order@1/charge", Purpose::Step);
    world.take(4);
    world.wait();
    world.add([7], "order@1/ship", Purpose::Step);
    assert_eq!(world.take(4), [7]);
    world.worker = "two".into();
    assert_eq!(world.take(4), [4, 5]);
}

#[test]
fn calls_that_were_lost_twice_run_apart_and_only_then_their_losses_count() {
    let mut world = World::new();
    let lost = |costs_attempt| CallEnding::Lost {
        worker: "one".into(),
        costs_attempt,
        was_stopping: false,
    };
    for _ in 0..2 {
        world.add(0..2, "order@1/charge", Purpose::Step);
        assert_eq!(world.take(8), [0, 1]);
        world.running.clear();
        assert_eq!(world.wait(), [lost(false), lost(false)]);
    }
    world.add(0..3, "order@1/charge", Purpose::Step);
    assert_eq!(world.take(8), [0, 2]);
    assert!(world.take(8).is_empty());
    world.running.clear();
    assert_eq!(world.wait(), [lost(true), lost(false)]);
    assert_eq!(world.take(8), [1]);
    // Any result clears the suspicion.
    world.fail_oldest();
    world.add(0..2, "order@1/charge", Purpose::Step);
    assert_eq!(world.take(8), [0, 1]);
}
