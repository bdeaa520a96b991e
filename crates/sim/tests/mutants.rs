//! Each known mistake must be found. The invariant that finds it, the number of states and the
//! length of the schedule are a table in docs/internals/proof.md.

use std::{collections::BTreeSet, fmt::Write as _, ops::ControlFlow};

use handfast_core::plan::Kind::{Deliver, Prepare, Step};
use handfast_sim::{
    check,
    explore::{Counterexample, Options, Verdict},
    invariants,
    mutants::Mutant,
    trace::{self, Trace},
    world::{Action, Budget, Searches, Setup},
};

use crate::{
    mistakes::*,
    page,
    worlds::{
        NONE, applied, beside, held, message, one_key, one_phase, paxos, shards, steps,
        three_phase, two, with, with_callers, write_skew,
    },
};

/// All mistakes in the order of the table, each in a world in which it does harm.
fn mutants() -> Vec<(&'static Mutant, Setup)> {
    let crash = Budget { crashes: 1, ..NONE };
    let twice = || with(with_callers(two(), 2, 1), crash);
    let one_twice = || with(with_callers(one_phase(), 2, 1), crash);
    let late = || with(with_callers(two(), 1, 1), Budget { delays: 1, duplicates: 1, ..NONE });
    let meddled = || with(two(), Budget { meddles: 1, ..NONE });
    // Two transactions, so that a search begins when the first is prepared.
    let searched = || {
        let spec = two().transactions[0].clone();
        Setup { searches: Searches::Always, ..Setup::new(vec![spec.clone(), spec]) }
    };
    // A search would end the branches that nobody calls.
    let unsearched = || Setup { searches: Searches::Never, ..late() };
    // Late messages must not be dropped.
    let history = || Setup { prunes: false, ..twice() };
    // The coordinator may die, and the members take over.
    let taken_over = || Setup { torn_max: Some(0), ..with(paxos(), crash) };
    let transfer = || with(shards(), crash);
    // Three deaths: of a member that forgets, of the leader, and of a member that has committed.
    let down = Budget { crashes: 3, ballots: 4, ..NONE };
    vec![
        (&UNSYNCED_DECISION, twice()),
        (&UNSYNCED_DELEGATION, one_twice()),
        (&UNSYNCED_PRE_COMMIT, three_phase(2)),
        (&UNSYNCED_PRE_COMMITTED, three_phase(2)),
        (&RECOVERING_COUNTS, Setup { torn_max: None, ..with(three_phase(2), down) }),
        (&FORGOTTEN_ABORT, twice()),
        (&EARLY_FINISH, two()),
        (&EARLY_INQUIRY_ABORT, transfer()),
        (&MISSING_CLOSE, two()),
        (&ABORTS_FOR_NOTHING, two()),
        (&LATE_TIMEOUT, two()),
        (&ONE_VOTE_FOR_ALL, two()),
        (&HOLD_IGNORED, held()),
        (&LOST_TAKEN_AS_NO, unsearched()),
        (&GONE_TAKEN_AS_FINISHED, meddled()),
        (&NO_FENCE, late()),
        (&ACTIVE_BEFORE_PREPARED, searched()),
        (&NO_TIMERS, with(applied(), Budget { drops: 1, ..NONE })),
        (&ANY_RUN, history()),
        (&ANY_RUN_COMMITS, twice()),
        (&FORGETFUL_REPLAY, two()),
        (&FORGETFUL_SLEEP, with(steps(&[Step]), Budget { drops: 1, ..NONE })),
        (&TAKEN_FOR_NEW, with_callers(two(), 2, 0)),
        (&SILENT_RESTART, with(two(), crash)),
        (&RUN_USED_AGAIN, twice()),
        (&UNSYNCED_PREPARED, transfer()),
        (&VOTE_FORGOTTEN, transfer()),
        (&WRITES_EARLY, shards()),
        (&UNASKED_ANSWER, one_key(2)),
        (&LOCKS_KEPT, shards()),
        (&LOCKS_LET_GO_EARLY, one_key(2)),
        (&READ_LOCKS_RELEASED, write_skew()),
        (&TAKEOVER_COMMITS, taken_over()),
        (&TWO_PROPOSALS, taken_over()),
        (&ACCEPTOR_FORGETS, taken_over()),
        (&DECIDES_ALONE, with(shards(), Budget { crashes: 2, ..NONE })),
    ]
}

/// The mistakes with steps and deliveries.
fn of_plans() -> Vec<(&'static Mutant, Setup)> {
    let crash = Budget { crashes: 1, ..NONE };
    vec![
        (&UNDO_SKIPPED, with(steps(&[Step, Step]), NONE)),
        (&UNDO_BEFORE_SETTLED, with_callers(steps(&[Step, Step]), 1, 1)),
        (&UNDO_UNORDERED, with_callers(steps(&[Step, Step]), 1, 1)),
        (&EARLY_DELIVERY, steps(&[Step, Deliver])),
        (&DELIVERY_OVERTAKES, steps(&[Prepare, Deliver])),
        (&STEP_AFTER_ABORT, with_callers(steps(&[Step, Step]), 1, 1)),
        (&RESULT_LOST, with(steps(&[Step, Step]), crash)),
        (&UNSYNCED_RESULT, with(steps(&[Step, Step]), crash)),
        (&SILENCE_TAKEN_FOR_NO, message()),
        (&UNSYNCED_PLAN, with(steps(&[Step, Step]), crash)),
        (&WAITS_IGNORED, with(beside(&[Deliver, Deliver]), Budget { drops: 1, ..NONE })),
    ]
}

/// No mistake, but the assumption of three-phase commit does not hold.
fn parted() -> (&'static str, Setup) {
    let setup = with(three_phase(2), Budget { cuts: 1, ballots: 8, ..NONE });
    ("Nothing; but three-phase commit is run where the network parts.", setup)
}

#[test]
fn every_mutant_is_caught() {
    let mut table =
        String::from("\n| mutant | caught by | states | steps |\n|---|---|---:|---:|\n");
    let (mut survivors, mut idle) = (Vec::new(), invariants::names().collect::<BTreeSet<_>>());
    let mutants = [mutants(), of_plans()].concat();
    let of_mutant = |(mutant, setup): (&'static Mutant, Setup)| {
        (mutant.name, Setup { mutant: Some(mutant), ..setup })
    };
    for (name, setup) in mutants.into_iter().map(of_mutant).chain([parted()]) {
        let options = Options { settles: true, states_max: 2_000_000 };
        let explored = check::run(setup.clone(), options, |_| ControlFlow::Continue(())).explored;
        let Verdict::Violated(counterexample) = explored.verdict else {
            survivors.push(name);
            continue;
        };
        replays(&setup, &counterexample);
        let (invariant, steps) = (counterexample.violation.invariant, counterexample.actions.len());
        let states = explored.progress.distinct;
        idle.remove(invariant);
        println!("{name} {invariant}, {states} states, {steps} steps");
        for action in &counterexample.actions {
            println!("  > {action}");
        }
        let _ = writeln!(table, "| {name} | {invariant} | {states} | {steps} |");
    }
    assert!(survivors.is_empty(), "nobody caught {survivors:?}");
    assert!(idle.is_empty(), "these caught nothing: {idle:?}");
    page::table("mutants", &table);
}

/// A counterexample that is written and read back leads to the same violation.
pub fn replays(setup: &Setup, found: &Counterexample<Action>) {
    let Counterexample { violation, actions } = found;
    let text = Trace { setup, violation, actions }.to_string();
    let (steps, again) = trace::replay(&text, setup.mutant).unwrap();
    assert_eq!(steps, actions.len(), "{text}");
    assert_eq!(again.map(|again| again.invariant), Some(violation.invariant), "{text}");
}
