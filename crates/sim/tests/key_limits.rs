//! The limit of one key, with one share and with several, and with known mistakes. The numbers are
//! tables in docs/internals/proof.md.

mod mistake;
mod share;
mod stages;
mod world;

use handfast_core::key_line::{KeyLine, PlacedRun, RunsAhead};
use handfast_sim::explore::Violation;

use self::{
    mistake::Mistake,
    world::{Faults, IN_ORDER, KeyLimits, WITHIN_LIMIT},
};
use crate::tables;

const NONE: Faults = Faults { cancellations: 0, crashes: 0, moves: 0, lost_counts: 0 };
const CANCEL: Faults = Faults { cancellations: 1, ..NONE };
const CRASH: Faults = Faults { crashes: 1, ..NONE };
const MOVE: Faults = Faults { moves: 1, ..NONE };
const LOSS: Faults = Faults { lost_counts: 1, ..NONE };

const TWO: &[(u64, usize)] = &[(1, 0), (2, 1)];
/// A start is recorded after one with a later place, as when it is slow or has a delay.
const TWO_LATE: &[(u64, usize)] = &[(2, 0), (1, 1)];
const THREE: &[(u64, usize)] = &[(2, 0), (1, 1), (3, 1)];
const FOUR: &[(u64, usize)] = &[(2, 0), (3, 1), (1, 1), (4, 0)];

const fn one_share(limit: usize) -> KeyLimits {
    let faults = Faults { cancellations: 2, crashes: 2, ..NONE };
    KeyLimits { limit, shares: 1, starts: &[(1, 0), (3, 0), (2, 0), (4, 0)], faults, mistake: None }
}

const fn two_shares(limit: usize, starts: &'static [(u64, usize)], faults: Faults) -> KeyLimits {
    KeyLimits { limit, shares: 2, starts, faults, mistake: None }
}

#[test]
fn limits_and_order_hold_in_any_schedule() {
    let all = Faults { cancellations: 1, crashes: 1, moves: 2, lost_counts: 0 };
    let unannounced = Faults { cancellations: 1, lost_counts: 1, ..NONE };
    tables::configurations(
        "key limit configurations",
        &[
            ("one share, limit 1, four runs: two cancellations, two crashes", one_share(1)),
            ("one share, limit 2, four runs: two cancellations, two crashes", one_share(2)),
            ("limit 1, two runs: a cancellation, a crash, two moves", two_shares(1, TWO_LATE, all)),
            (
                "limit 1, three runs: a cancellation, a lost count",
                two_shares(1, THREE, unannounced),
            ),
            ("limit 1, three runs: a crash", two_shares(1, THREE, CRASH)),
            ("limit 1, three runs: a move", two_shares(1, THREE, MOVE)),
            (
                "limit 2, three runs: a cancellation, a lost count",
                two_shares(2, THREE, unannounced),
            ),
            ("limit 2, three runs: a crash", two_shares(2, THREE, CRASH)),
            ("limit 2, three runs: a move", two_shares(2, THREE, MOVE)),
            ("limit 2, four runs", two_shares(2, FOUR, NONE)),
        ],
    );
}

#[test]
fn limits_and_order_hold_in_random_schedules_of_three_shares() {
    let starts = &[(2, 0), (1, 1), (3, 2), (6, 2), (5, 0), (4, 1), (7, 1), (8, 0)];
    let faults = Faults { cancellations: 2, crashes: 3, moves: 4, lost_counts: 2 };
    for limit in 1..=3 {
        let world = KeyLimits { limit, shares: 3, starts, faults, mistake: None };
        assert_eq!(tables::first_failure(&world, 500), None, "limit {limit}");
        let mutant = KeyLimits { mistake: Some(Mistake::NoFlush), ..world };
        assert!(tables::first_failure(&mutant, 20_000).is_some(), "limit {limit}");
    }
}

#[test]
fn every_known_mistake_is_found() {
    use Mistake::*;
    const SETTLES: &str = Violation::SETTLES;
    let two = |mistake, faults| KeyLimits { mistake: Some(mistake), ..two_shares(1, TWO, faults) };
    let late = |mistake, faults| KeyLimits { starts: TWO_LATE, ..two(mistake, faults) };
    let alone = |mistake| KeyLimits { mistake: Some(mistake), ..one_share(1) };
    let both = Faults { cancellations: 1, crashes: 1, ..NONE };
    let mutants = [
        ("A share claims only after the count.", late(ClaimAfterCount, NONE), WITHIN_LIMIT),
        ("Later claims are not counted.", late(LaterClaimsIgnored, NONE), WITHIN_LIMIT),
        ("Earlier runs without a slot are not counted.", two(EarlierRunsIgnored, NONE), IN_ORDER),
        ("A share counts without a flush.", two(NoFlush, NONE), WITHIN_LIMIT),
        ("Runs with slots are not read after a crash.", alone(SlotsNotRead), WITHIN_LIMIT),
        ("Runs with slots are not read after a move.", two(SlotsNotRead, MOVE), WITHIN_LIMIT),
        ("A share counts before it has read its runs.", two(CountsBeforeReading, CRASH), IN_ORDER),
        ("A share that does not respond counts as empty.", two(MissingEmpty, LOSS), IN_ORDER),
        ("The counts need not cover every block.", late(BlocksIgnored, MOVE), WITHIN_LIMIT),
        ("A claim that yields to a later one is not repeated.", late(NoSecondClaim, NONE), SETTLES),
        ("Other shares are not told of an end.", two(NoNews, NONE), SETTLES),
        ("That news is not sent again if it is lost.", two(NewsOnce, LOSS), SETTLES),
        ("There is no periodic look.", two(NoLook, both), SETTLES),
        ("A claim stays after its run has moved.", two(ClaimKept, MOVE), SETTLES),
        ("A slot stays after its run has moved.", two(SlotKept, MOVE), SETTLES),
        ("A cancelled run stays in its line.", two(CancelledStays, CANCEL), SETTLES),
    ];
    tables::mutants("key limit mutants", mutants);
}

/// The explorations show that some schedule ends, and this that the most even one does.
#[test]
fn shares_that_always_claim_at_the_same_time_fill_all_slots() {
    const LIMIT: usize = 8;
    let mut shares: [KeyLine; 3] = Default::default();
    for place in 0..60 {
        shares[place as usize % 3].join(PlacedRun { place, gid: place.to_string().into() });
    }
    let mut admitted = Vec::new();
    for _ in 0..2 {
        let asked = shares.each_mut().map(|share| share.claim(LIMIT, 256));
        let sums = asked.each_ref().map(|asked| {
            let mut sums = vec![RunsAhead::default(); asked.len()];
            for counts in shares.iter().map(|share| share.count(asked, LIMIT)) {
                sums.iter_mut().zip(counts).for_each(|(sum, count)| *sum += count);
            }
            sums
        });
        for (at, share) in shares.iter_mut().enumerate() {
            let runs = share.settle(&asked[at], &sums[at], LIMIT).runs;
            admitted.extend(runs.iter().map(|run| run.place));
        }
    }
    admitted.sort_unstable();
    assert_eq!(admitted, [0, 1, 2, 3, 4, 5, 6, 7]);
}
