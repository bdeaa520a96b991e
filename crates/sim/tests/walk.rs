//! The random check: a million steps of larger worlds, which reach every situation.

use std::{ops::ControlFlow, time::Instant};

use handfast_core::plan::Kind::Step;
use handfast_sim::{
    coverage::Goal,
    trace::{self, BadTrace},
    walk::{self, Options},
    world::{Place, Setup, TransactionSpec},
};

use crate::{
    mistakes::{EARLY_FINISH, LOCKS_LET_GO_EARLY, UNSYNCED_PREPARED},
    worlds::steps,
};

#[test]
fn a_million_steps() {
    let begun = Instant::now();
    let walked = walk::run(Options::default(), |_| ControlFlow::Continue(()));
    println!("{:?}, {:.1} s", walked.progress, begun.elapsed().as_secs_f64());
    if let Some(failure) = walked.failure {
        panic!("{failure}");
    }
    for goal in Goal::ALL {
        assert!(walked.progress.coverage.has(*goal), "never reached: {}", goal.name());
    }
}

#[test]
fn a_failure_is_printed_so_that_it_can_be_read_back() {
    for mutant in [&EARLY_FINISH, &LOCKS_LET_GO_EARLY, &UNSYNCED_PREPARED] {
        let options = Options { steps: 300_000, mutant: Some(mutant), ..Options::default() };
        let walked = walk::run(options, |_| ControlFlow::Continue(()));
        let failure = walked.failure.unwrap_or_else(|| panic!("nobody caught {mutant:?}"));
        let text = failure.to_string();
        let (steps, violation) = trace::replay(&text, Some(mutant)).unwrap();
        assert_eq!(steps, failure.shortened.len(), "{text}");
        assert_eq!(violation.unwrap().invariant, failure.violation.invariant, "{text}");
        // Without the mistake the schedule is impossible, or nothing fails.
        assert!(!matches!(trace::replay(&text, None), Ok((_, Some(_)))), "{text}");
    }
}

/// In this world a run gives way in a deadlock, a late prepare follows its rollback, and somebody
/// tries to commit that branch by hand, which no coordinator could notice.
#[test]
fn a_branch_that_returns_after_its_run_gave_way_breaks_no_invariant() {
    let options = Options { seed: 1_255_797_772, steps: 10_000, ..Options::default() };
    let failure = walk::run(options, |_| ControlFlow::Continue(())).failure;
    assert_eq!(failure.map(|failure| failure.to_string()), None);
}

#[test]
fn a_trace_that_cannot_be_is_told_from_one_that_holds() {
    assert_eq!(trace::replay("> t0 begin", None), Err(BadTrace::NoWorld));
    let world = Setup::new(vec![TransactionSpec::over(&[Place::Database(0), Place::Database(1)])])
        .to_json();
    let replay = |steps: &str| trace::replay(&format!("world {world}\n{steps}"), None);
    assert_eq!(replay("> c0 syncs\n"), Err(BadTrace::Impossible("c0 syncs".into())));
    // There is no crash in the budget.
    assert_eq!(replay("> c0 dies\n"), Err(BadTrace::Impossible("c0 dies".into())));
    assert_eq!(replay("> t0 begin\n"), Ok((1, None)));
}

#[test]
fn a_world_that_cannot_be_is_refused() {
    let world = Setup::new(vec![TransactionSpec::over(&[Place::Database(0)])]).to_json();
    let steps = steps(&[Step, Step]).to_json();
    assert!(trace::replay(&format!("world {steps}\n"), None).is_ok());
    let worlds = [
        "nonsense".to_owned(),
        // A step comes after itself, after one that is not there, and is at a shard.
        steps.replace("\"after\":[0]", "\"after\":[1]"),
        steps.replace("\"after\":[0]", "\"after\":[0,7]"),
        steps.replace("{\"Database\":1}", "{\"Shard\":0}").replace("\"shards\":0", "\"shards\":1"),
        world.replace("\"coordinators\":1", "\"coordinators\":0"),
        world.replace("\"databases\":1", "\"databases\":200"),
        world.replace("{\"Database\":0}", "{\"Database\":1}"),
        world.replace("{\"Database\":0}", "{\"Coordinator\":0}"),
        world.replace("\"loaded\":100", "\"loaded\":9223372036854775807"),
    ];
    for bad in worlds {
        let replayed = trace::replay(&format!("world {bad}\n> t0 begin\n"), None);
        assert!(matches!(replayed, Err(BadTrace::BadWorld(_))), "{bad}: {replayed:?}");
    }
}

#[test]
fn worlds_have_as_many_nodes_as_are_wanted() {
    for nodes in 1..=7 {
        // A mistake, so that there is a failure that shows its world.
        let mutant = Some(&EARLY_FINISH);
        let options = Options { nodes: Some(nodes), steps: 100_000, mutant, ..Options::default() };
        let walked = walk::run(options, |_| ControlFlow::Continue(()));
        let setup = walked.failure.expect("it must be caught").setup;
        assert_eq!(setup.coordinators + setup.shards, nodes);
    }
}
