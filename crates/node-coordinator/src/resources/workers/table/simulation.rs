//! A randomised test of the call table against workers that pause, die and miss responses, and
//! nodes that restart. It checks that no attempt begins beside another that keeps its lease and is
//! not overdue, that all runs end, and that the table leaks nothing.
//!
//! The transaction's machine is reduced to one step for each run: it calls the do until that is
//! done or the run aborts, and after an abort the undo. A restart keeps only what the machine would
//! have recorded.

use std::{collections::BTreeSet, sync::Arc};

use super::{
    CallEnding, CallLease, CallTable, FunctionCall, LeaseHolder, Purpose, Renewal, TakeLimits,
    run::{AttemptState, LATE_OUTPUT_LEASES},
};

const LEASE_MS: u64 = 10;
const RUNS: usize = 3;

/// An attempt, as its worker and an observer of everything see it.
struct Function {
    lease: CallLease,
    run: usize,
    began: u64,
    /// When its worker last had a response.
    confirmed: u64,
    /// For how long a running node has not heard of it.
    unheard_ms: u64,
    /// Whether that was ever longer than a lease, and whether it was so since the last response.
    was_lost: bool,
    is_lost: bool,
    /// Whether it has returned, and then whether it is done.
    is_done: Option<bool>,
    /// Whether its worker has died or forgotten it.
    is_gone: bool,
    paused_until: u64,
}

#[derive(Clone, Copy, Default)]
struct Machine {
    is_aborted: bool,
    is_finished: bool,
    call: Option<Purpose>,
    is_taken_over: bool,
}

struct World {
    seed: u64,
    now: u64,
    timeout_ms: u64,
    /// The caller is the run. The result is the function's place, and whether it is done.
    table: CallTable<usize, (usize, bool)>,
    machines: [Machine; RUNS],
    functions: Vec<Function>,
    /// The functions whose results came when their leases had been lost.
    late: BTreeSet<usize>,
    seen: BTreeSet<&'static str>,
}

fn gid(run: usize) -> Arc<str> {
    run.to_string().into()
}

impl Function {
    fn keeps_its_lease(&self) -> bool {
        self.is_done.is_none() && !self.is_gone && !self.was_lost
    }
}

impl World {
    fn new(seed: u64) -> Self {
        Self {
            seed,
            now: 0,
            timeout_ms: [5, 1000][seed as usize % 2],
            table: CallTable::new(LEASE_MS, 0, |_| 0),
            machines: Default::default(),
            functions: Vec::new(),
            late: BTreeSet::new(),
            seen: BTreeSet::new(),
        }
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.seed = self.seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        (self.seed >> 33) % bound
    }

    fn call(&mut self, run: usize) {
        let machine = &mut self.machines[run];
        if machine.call.is_some() || machine.is_finished {
            return;
        }
        let purpose = if machine.is_aborted { Purpose::Undo } else { Purpose::Step };
        machine.call = Some(purpose);
        let (of, saga) = (((1, run as u64), "step".into()), ("saga@1".into(), "step", purpose));
        let mut call = FunctionCall::new(of, saga, self.timeout_ms, run);
        call.may_be_running = machine.is_taken_over;
        self.table.add(&gid(run), call);
    }

    fn take(&mut self) {
        let (mut taken, sagas) = (Vec::new(), ["saga@1".to_owned()]);
        let hand_out = |lease, run: &mut usize, late: Option<&(usize, bool)>| {
            taken.push((lease, *run, late.copied()));
            true
        };
        let mut limits = TakeLimits::default();
        self.table.restrict(&mut limits, "worker", 32);
        self.table.take((&"worker".into(), &sagas, 2), limits, |_| true, self.now, hand_out);
        for (lease, run, late) in taken {
            if let Some((at, is_done)) = late {
                let step = &self.functions[at];
                assert!(lease.is_undo && is_done && !step.lease.is_undo && step.run == run);
                self.seen.insert("an undo with a late output");
            }
            for old in self.functions.iter().filter(|it| it.run == run && it.keeps_its_lease()) {
                assert_eq!(old.lease.is_undo, lease.is_undo, "an undo begins beside its do");
                assert!(self.now > old.began + self.timeout_ms + LEASE_MS, "a second attempt");
                self.seen.insert("beside an overdue attempt");
            }
            self.functions.push(Function {
                lease,
                run,
                began: self.now,
                confirmed: self.now,
                unheard_ms: 0,
                was_lost: false,
                is_lost: false,
                is_done: None,
                is_gone: false,
                paused_until: 0,
            });
        }
    }

    fn work(&mut self, at: usize, has_faults: bool) {
        let dice = if has_faults { self.below(100) } else { 4 + self.below(10) };
        let function = &mut self.functions[at];
        match dice {
            _ if function.is_gone || self.now < function.paused_until => return,
            0 => return function.is_gone = true,
            1..=3 => return function.paused_until = self.now + dice * LEASE_MS - 4,
            4..=8 => _ = function.is_done.get_or_insert(dice > 5),
            _ => {}
        }
        let (worker, machine) = ("worker".into(), self.machines[function.run]);
        let holder = LeaseHolder {
            is_stopping: false,
            worker: &worker,
            is_taken_over: machine.is_taken_over && !machine.is_finished,
            was_silent: self.now - function.confirmed >= LEASE_MS,
        };
        let is_over = match function.is_done {
            Some(is_done) => {
                self.late.extend(function.is_lost.then_some(at));
                self.table.report(&function.lease, holder, Some(((at, is_done), is_done)));
                true
            }
            None => self.table.renew(&function.lease, holder) == Renewal::Lost,
        };
        assert!(!is_over || !function.keeps_its_lease() || machine.is_finished, "lost too early");
        function.unheard_ms = 0;
        // Otherwise the response is lost.
        if dice < 90 {
            (function.is_gone, function.confirmed, function.is_lost) = (is_over, self.now, false);
        }
    }

    fn hear_endings(&mut self) {
        for (run, ending) in self.table.take_changes().ended {
            let machine = &mut self.machines[run];
            let purpose = machine.call.take().expect("a call ends once");
            self.seen.insert(match ending {
                CallEnding::Returned((at, is_done)) => {
                    let is_undo = self.functions[at].lease.is_undo;
                    assert_eq!(is_undo, purpose == Purpose::Undo, "the result of another call");
                    let mut later = self.functions[at + 1..].iter().filter(|it| it.run == run);
                    let is_replaced = later.any(Function::keeps_its_lease);
                    assert!(!self.late.contains(&at) || !is_replaced, "a lost lease has counted");
                    machine.is_finished = is_done && is_undo == machine.is_aborted;
                    if machine.is_taken_over { "returned after a restart" } else { "returned" }
                }
                CallEnding::Lost { costs_attempt: false, .. } => "lost",
                CallEnding::Lost { costs_attempt: true, .. } => "lost as a suspect",
                CallEnding::Blocked { .. } => "blocked",
                CallEnding::Overdue(_) => "overdue",
                CallEnding::Withdrawn => "withdrawn",
            });
        }
    }

    fn restart(&mut self, down_ms: u64) {
        self.now += down_ms;
        self.table = CallTable::new(LEASE_MS, self.seed, |_| 0);
        self.machines.iter_mut().for_each(|it| (it.call, it.is_taken_over) = (None, true));
        self.functions.iter_mut().for_each(|it| it.unheard_ms = 0);
    }

    fn step(&mut self, has_faults: bool) {
        let (dice, run) = (self.below(100), self.below(RUNS as u64) as usize);
        if has_faults && dice < 3 {
            self.restart(dice * LEASE_MS);
        } else if has_faults && dice < 5 && !self.machines[run].is_finished {
            self.machines[run].is_aborted = true;
            self.table.recall(&gid(run));
        }
        self.hear_endings();
        (0..RUNS).for_each(|run| self.call(run));
        self.hear_endings();
        if dice % 4 == 0 {
            self.take();
        }
        for at in 0..self.functions.len() {
            self.work(at, has_faults);
            self.hear_endings();
        }
        self.now += 1;
        for function in &mut self.functions {
            function.unheard_ms += 1;
            function.is_lost |= function.unheard_ms > LEASE_MS;
            function.was_lost |= function.is_lost;
        }
        self.table.advance_clock(1);
        self.hear_endings();
    }
}

#[test]
fn no_attempt_runs_beside_one_that_keeps_its_lease_and_all_runs_end() {
    let mut seen = BTreeSet::new();
    for seed in 0..1500 {
        let mut world = World::new(seed);
        (0..150).for_each(|_| world.step(true));
        (0..200).for_each(|_| world.step(false));
        assert!(world.machines.iter().all(|it| it.is_finished), "seed {seed}: a run hangs");
        let mut left = world.table.runs.values().flat_map(|run| &run.attempts);
        let has_only_outputs =
            left.all(|it| it.state == AttemptState::Ended && it.result.is_some());
        assert!(has_only_outputs && world.table.calls().next().is_none(), "seed {seed}: a leak");
        world.table.advance_clock(LATE_OUTPUT_LEASES * LEASE_MS);
        let CallTable { runs, timed_runs, troubled_runs, queues, .. } = &world.table;
        assert!(
            runs.is_empty() && timed_runs.is_empty() && troubled_runs.is_empty(),
            "seed {seed}: a leak"
        );
        assert_eq!(queues.count(), 0, "seed {seed}: a leak");
        seen.append(&mut world.seen);
    }
    assert_eq!(seen.len(), 9, "{seen:?}");
}

#[test]
fn a_kept_refusal_outlasts_other_items_and_a_pause_but_not_its_run() {
    let (gid, long) = (gid(0), LATE_OUTPUT_LEASES * LEASE_MS);
    let mut table = CallTable::<&str, &str>::new(LEASE_MS, 0, |_| 0);
    let call = |item: &'static str| {
        FunctionCall::new(
            ((0, 0), item.into()),
            ("saga@1".into(), "step", Purpose::Step),
            u64::MAX,
            item,
        )
    };
    table.keep(&gid, "refusing".into(), "no");
    table.advance_clock(2 * LEASE_MS);
    table.add(&gid, call("slow"));
    table.advance_clock(2 * long);
    table.add(&gid, call("refusing"));
    assert_eq!(table.take_changes().ended, [("refusing", CallEnding::Returned("no"))]);

    table.keep(&gid, "never asked".into(), "no");
    table.withdraw(&gid, |_| true);
    table.advance_clock(long + 1);
    assert!(table.runs.is_empty());
}
