//! Exhaustive checks: every schedule of a small world, and the situations that it must reach.

use std::{ops::ControlFlow, time::Instant};

use handfast_sim::{
    check::{self, Report},
    coverage::Goal,
    explore::{Counterexample, Options, Verdict},
    trace::{self, Trace},
    world::{Budget, Patience, Place, Searches, Setup},
};

use crate::{
    bound::{Bound, long_row},
    page,
    worlds::{
        NONE, applied, held, one_key, one_phase, over_three, paxos, paxos_apart, read_then_write,
        shards, there_and_back, three_phase, two, votes, with, with_callers, write_skew,
    },
};

#[test]
fn all_votes_and_every_fault() {
    let budget = Budget { crashes: 1, drops: 1, duplicates: 1, delays: 1, ..NONE };
    let setup = Setup { searches: Searches::Always, ..with_callers(votes(), 1, 1) };
    let coverage = [
        Goal::ToldCommitted,
        Goal::ToldAborted,
        Goal::CommittedReadOnly,
        Goal::InDoubtToCommit,
        Goal::InDoubtUnknown,
        Goal::OrphanFinished,
        Goal::Torn,
    ];
    walk("two-phase: all votes and every fault", with(setup, budget).folded()).reached(&coverage);
}

#[test]
fn three_databases() {
    let budget = Budget { crashes: 1, drops: 1, ..NONE };
    let setup = with(with_callers(over_three(votes()), 1, 1), budget);
    walk("two-phase of three: all votes, a crash, a lost message", setup.folded()).reached(&[
        Goal::ToldCommitted,
        Goal::ToldAborted,
        Goal::CommittedReadOnly,
        Goal::InDoubtToCommit,
        Goal::OrphanFinished,
        Goal::Torn,
    ]);
    let budget = Budget { crashes: 2, drops: 1, delays: 1, ..NONE };
    let setup = with(over_three(two()), budget);
    walk("two-phase of three: two crashes, lost and late messages", setup.folded()).reached(&[
        Goal::ToldCommitted,
        Goal::ToldAborted,
        Goal::InDoubtToCommit,
        Goal::InDoubtUnknown,
        Goal::OrphanFinished,
    ]);
}

#[test]
fn a_caller_who_asks_twice_and_two_crashes() {
    let budget = Budget { crashes: 2, drops: 1, ..NONE };
    let setup = with(with_callers(two(), 2, 0), budget);
    walk("two-phase: a caller asks twice, two crashes", setup.folded()).reached(&[
        Goal::InDoubtToCommit,
        Goal::InDoubtUnknown,
        Goal::OrphanFinished,
        Goal::LaterRunCommitted,
    ]);
}

#[test]
fn a_caller_who_waits_until_it_is_applied() {
    let budget = Budget { duplicates: 1, delays: 1, ..NONE };
    walk(
        "two-phase: a caller waits until it is applied",
        with(with_callers(applied(), 2, 1), budget),
    )
    .reached(&[Goal::ToldCommitted, Goal::ToldAborted]);
}

#[test]
fn a_caller_who_holds() {
    let budget = Budget { crashes: 1, ..NONE };
    let coverage = [Goal::Held, Goal::ToldCommitted, Goal::ToldAborted, Goal::InDoubtToCommit];
    walk("two-phase: a caller holds, a crash", with(with_callers(held(), 1, 1), budget))
        .reached(&coverage);
    let budget = Budget { drops: 1, duplicates: 1, ..NONE };
    walk(
        "two-phase: a caller holds, messages are lost and doubled",
        with(with_callers(held(), 2, 1), budget),
    )
    .reached(&coverage[..3]);
}

#[test]
fn commit_in_one_phase() {
    let budget = Budget { crashes: 2, drops: 1, duplicates: 1, delays: 1, ..NONE };
    walk("one phase: two crashes and every fault", with(with_callers(one_phase(), 3, 1), budget))
        .reached(&[
            Goal::ToldCommitted,
            Goal::ToldAborted,
            Goal::CommittedReadOnly,
            Goal::Delegated,
            Goal::DelegatedCommitted,
            Goal::DelegatedAborted,
            Goal::LaterRunCommitted,
        ]);
}

#[test]
fn someone_finishes_a_branch_by_hand() {
    let budget = Budget { crashes: 1, meddles: 1, drops: 1, ..NONE };
    let plans = [("", two()), (", the caller waits", applied())];
    for (which, setup) in plans {
        let name = format!("two-phase: a branch is finished by hand{which}");
        walk(&name, with(with_callers(setup, 1, 1), budget)).reached(&[
            Goal::Mixed,
            Goal::ToldMixed,
            Goal::MixedFinished,
        ]);
    }
}

#[test]
fn a_participant_that_only_an_operator_can_mend() {
    let budget = Budget { crashes: 1, breaks: 2, ..NONE };
    walk("two-phase: what only an operator can mend", with(two(), budget)).reached(&[
        Goal::Stuck,
        Goal::StuckFinished,
        Goal::InDoubtToCommit,
    ]);
}

#[test]
fn a_database_that_brings_back_what_was_rolled_back() {
    let budget = Budget { crashes: 1, duplicates: 1, delays: 1, revivals: 1, ..NONE };
    let setup = Setup { fences: false, ..with_callers(two(), 1, 1) };
    let setup = with(setup, budget).folded();
    walk("two-phase: a database brings back what was rolled back", setup)
        .reached(&[Goal::OrphanFinished, Goal::ToldAborted]);
}

#[test]
fn branches_that_give_way_in_deadlocks() {
    let budget = Budget { crashes: 1, delays: 1, collisions: 2, ..NONE };
    walk("two-phase: run again after two deadlocks", with(with_callers(two(), 1, 1), budget))
        .reached(&[Goal::RunAgain, Goal::LaterRunCommitted, Goal::OrphanFinished]);
    let budget = Budget { duplicates: 1, drops: 1, collisions: 1, ..NONE };
    walk("two-phase: a caller holds, a deadlock", with(with_callers(held(), 2, 1), budget))
        .reached(&[Goal::RunAgain, Goal::Held, Goal::LaterRunCommitted]);
}

#[test]
fn a_transfer_between_shards() {
    let budget = Budget { crashes: 2, drops: 1, duplicates: 1, ..NONE };
    walk("two-phase over shards: two crashes", with(with_callers(shards(), 1, 1), budget)).reached(
        &[
            Goal::ToldCommitted,
            Goal::ToldAborted,
            Goal::InDoubtToCommit,
            Goal::InquiryCommit,
            Goal::InquiryAbort,
            Goal::InquiryPending,
            Goal::OrphanFinished,
        ],
    );
}

#[test]
fn three_who_want_what_suffices_for_two() {
    let coverage = [Goal::Waits, Goal::BothCommitted, Goal::ToldAborted];
    walk(
        "two-phase over a shard: three of which two can be",
        with(one_key(3), Budget { crashes: 1, ..NONE }),
    )
    .reached(&coverage);
}

#[test]
fn two_transfers_there_and_back() {
    let coverage = [Goal::Waits, Goal::BothCommitted, Goal::ToldAborted];
    walk(
        "two-phase over shards: there and back",
        with(there_and_back(), Budget { crashes: 1, ..NONE }),
    )
    .reached(&coverage);
}

#[test]
fn transactions_that_read_what_others_write() {
    let coverage = [Goal::Waits, Goal::BothCommitted, Goal::ToldAborted];
    // The shards have the same part, so one of them is enough to die.
    let setup = with(write_skew(), Budget { crashes: 1, ..NONE });
    let setup = Setup { mortals: vec![Place::Shard(0)], torn_max: None, ..setup };
    walk("two-phase over shards: each reads what the other writes", setup).reached(&coverage);
    walk("two-phase over a shard: two read a key, then write it", read_then_write())
        .reached(&coverage);
}

/// The report of a check that found no violation; none if it has ended early, before it could come
/// by every situation.
pub struct Walked(Option<Report>);

impl Walked {
    pub fn reached(&self, coverage: &[Goal]) {
        let Some(report) = &self.0 else { return };
        for goal in coverage {
            assert!(report.coverage.has(*goal), "never reached: {}", goal.name());
        }
    }
}

/// Checks a world. Its numbers are a row of the table in docs/internals/proof.md.
pub fn walk(name: &str, setup: Setup) -> Walked {
    let begun = Instant::now();
    let options = Options { settles: true, states_max: 20_000_000 };
    let mut bound = Bound::of(name);
    let report = check::run(setup.clone(), options, |progress| bound.watch(progress));
    let odd: Vec<_> = report.coverage.iter().filter(|goal| !setup.may_reach(*goal)).collect();
    assert!(odd.is_empty(), "{name} came by what it cannot: {odd:?}");
    let progress = report.explored.progress;
    let seconds = begun.elapsed().as_secs_f64();
    println!("{name}: {progress:?}, unfolded {}, {seconds:.1} s", report.unfolded);
    match &report.explored.verdict {
        Verdict::Holds => {
            let numbers = [progress.distinct, report.unfolded, progress.depth];
            let numbers = numbers.map(|number| number.to_string());
            page::row(
                "configurations",
                &[&[name.to_owned()], &numbers[..], &["holds".into()]].concat(),
            );
            bound.compare();
            Walked(Some(report))
        }
        Verdict::NotFinished if bound.has_ended_it() => {
            long_row("configurations", name);
            bound.compare();
            Walked(None)
        }
        Verdict::NotFinished => panic!("not finished"),
        Verdict::Violated(counterexample) => {
            let lines = counterexample.actions.iter().map(|action| format!("> {action}\n"));
            panic!("{}\n{}", counterexample.violation, lines.collect::<String>());
        }
    }
}

/// One process dies: the coordinator, an acceptor, or a member that leads.
#[test]
fn paxos_commit_when_anybody_dies_for_good() {
    let setup = Setup { dead_for_good: true, ..with(paxos(), Budget { crashes: 1, ..NONE }) };
    walk("Paxos commit: anybody dies for good", Setup { torn_max: Some(0), ..setup }).reached(&[
        Goal::ToldCommitted,
        Goal::ToldAborted,
        Goal::TakenOver,
        Goal::Unblocked,
    ]);
}

/// The coordinator dies, which is also an acceptor, and then the member that leads in its place.
#[test]
fn paxos_commit_when_two_leaders_die_for_good() {
    let setup = with(paxos_apart(), Budget { crashes: 2, ..NONE });
    let mortals = vec![Place::Coordinator(0), Place::Shard(0)];
    let setup = Setup { dead_for_good: true, torn_max: Some(0), mortals, ..setup };
    walk("Paxos commit: two leaders die for good", setup).reached(&[
        Goal::ToldCommitted,
        Goal::ToldAborted,
        Goal::TakenOver,
        Goal::Unblocked,
    ]);
}

/// A member takes its coordinator for dead at any time. The coordinator lives, leads ballot 0, and
/// claims a ballot of its own when votes are late.
#[test]
fn paxos_commit_with_two_leaders_at_once() {
    let setup = with(paxos(), Budget { delays: 1, ..NONE });
    let setup = Setup { patience: Patience::Suspicion, dead_for_good: true, ..setup };
    walk("Paxos commit: two leaders at once", setup).reached(&[
        Goal::ToldCommitted,
        Goal::ToldAborted,
        Goal::TakenOver,
    ]);
}

/// The same, and the coordinator and the member may die for good, at rest or between any two
/// writes. The other acceptors have no branch.
#[test]
fn paxos_commit_with_two_leaders_at_once_of_which_each_may_die() {
    let budget = Budget { crashes: 2, delays: 1, takeovers: Some(1), ..NONE };
    let mortals = vec![Place::Coordinator(0), Place::Shard(0)];
    let setup = Setup { torn_max: Some(0), mortals, ..with(paxos_apart(), budget) };
    let setup = Setup { patience: Patience::Suspicion, dead_for_good: true, ..setup };
    walk("Paxos commit: two leaders at once, each may die for good", setup).reached(&[
        Goal::ToldCommitted,
        Goal::ToldAborted,
        Goal::TakenOver,
        Goal::Unblocked,
        Goal::Torn,
    ]);
}

#[test]
fn paxos_commit_when_a_member_dies_and_is_restarted() {
    let setup = with(paxos(), Budget { crashes: 1, ..NONE });
    let setup = Setup { torn_max: Some(0), mortals: vec![Place::Shard(0)], ..setup };
    walk("Paxos commit: a member dies and is restarted", setup).reached(&[
        Goal::ToldCommitted,
        Goal::ToldAborted,
        Goal::InquiryCommit,
    ]);
}

#[test]
fn paxos_commit_when_a_member_refuses() {
    let setup = with(paxos(), Budget { crashes: 1, ..NONE });
    let setup = Setup { torn_max: Some(0), dead_for_good: true, loaded: 0, ..setup };
    walk("Paxos commit: a member refuses, anybody dies for good", setup)
        .reached(&[Goal::ToldAborted, Goal::TakenOver]);
}

/// Without Paxos or three-phase commit, the living nodes wait for the dead one.
#[test]
fn two_phase_commit_blocks_when_its_coordinator_stays_dead() {
    let setup = with(shards(), Budget { crashes: 1, ..NONE });
    let setup = Setup { dead_for_good: true, mortals: vec![Place::Coordinator(0)], ..setup };
    let options = Options { settles: true, ..Options::default() };
    let report = check::run(setup, options, |_| ControlFlow::Continue(()));
    let Verdict::Violated(found) = report.explored.verdict else { panic!("it must block") };
    assert!(found.violation.detail.contains("waits for the dead"), "{}", found.violation);
}

#[test]
fn three_phase_commit_with_a_crash_and_a_restart() {
    let budget = Budget { crashes: 1, ballots: 4, ..NONE };
    let setup = Setup { torn_max: Some(1), ..with(three_phase(2), budget) };
    walk("three-phase commit: a crash and a restart", setup).reached(&[
        Goal::ToldCommitted,
        Goal::ToldAborted,
        Goal::TakenOver,
    ]);
}

#[test]
fn three_phase_commit_when_all_but_one_die() {
    let budget = Budget { crashes: 2, ballots: 4, ..NONE };
    let setup = Setup { dead_for_good: true, ..with(three_phase(2), budget) };
    walk("three-phase commit: all but one die for good", setup).reached(&[
        Goal::ToldCommitted,
        Goal::TakenOver,
        Goal::Unblocked,
    ]);
}

#[test]
fn three_phase_commit_of_three() {
    let budget = Budget { crashes: 2, ballots: 3, ..NONE };
    let setup = Setup { dead_for_good: true, ..with(three_phase(3), budget) };
    walk("three-phase commit of three: two die for good", Setup { torn_max: Some(0), ..setup })
        .reached(&[Goal::ToldCommitted, Goal::TakenOver, Goal::Unblocked]);
}

#[test]
fn three_phase_commit_splits_when_the_network_parts() {
    let setup = with(three_phase(2), Budget { cuts: 1, ballots: 8, ..NONE });
    let report = check::run(setup.clone(), Options::default(), |_| ControlFlow::Continue(()));
    let Verdict::Violated(counterexample) = report.explored.verdict else {
        panic!("three-phase commit must split");
    };
    let Counterexample { violation, actions } = &counterexample;
    // All have voted yes, so `commit only if all voted yes` holds.
    assert_eq!(violation.invariant, "no two processes of a run end differently");
    let text = Trace { setup: &setup, violation, actions }.to_string();
    let (steps, again) = trace::replay(&text, None).unwrap();
    assert_eq!((steps, again.unwrap().to_string()), (actions.len(), violation.to_string()));
    let trace: Vec<_> = counterexample.actions.iter().map(ToString::to_string).collect();
    println!("{}\n{}", counterexample.violation, trace.join("\n"));
    assert!(trace.contains(&"s1 is cut off".to_owned()));
}
