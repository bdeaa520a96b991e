//! Tries every order of events in a small cluster: two shares, two blocks, and one slot.

use std::collections::HashSet;

use super::*;

/// A defect that the exploration must find.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Mutant {
    /// A share reports all blocks, whichever it has counted.
    ClaimsAllBlocks,
    /// A delayed report is taken for the newest.
    IgnoresNumbers,
    /// Reports from before and after a move count together.
    IgnoresMoves,
}

/// The share, the report's number, the map's version, the blocks, and the slots that it holds.
type ModelReport = (usize, u64, u64, Blocks, u32);

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct ModelShare {
    has_ended: bool,
    borrowed: u32,
    reports: u64,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct Cluster {
    lender: Lender,
    shares: [ModelShare; 2],
    /// The holder of each block; `None` while it moves.
    holders: [Option<usize>; 2],
    /// The functions of each block's runs. They outlive their share, and its successor counts them.
    running: [u32; 2],
    /// A report whose share has stopped waiting for the response.
    delayed: Option<ModelReport>,
    map_version: u64,
}

const REPORTS_MAX: u64 = 2;
const MAP_CHANGES_MAX: u64 = 4;

fn step() -> SagaStep {
    SagaStep { saga: "order".into(), step: "charge".into() }
}

fn half(block: usize) -> Blocks {
    Blocks::ALL.iter().filter(|it| usize::from(it % 2) == block).collect()
}

impl Cluster {
    fn lend(&mut self, (share, number, map_version, blocks, held): ModelReport) -> u32 {
        let steps = vec![(step(), SlotUse { held, wanted: (!blocks.is_empty()).into() })];
        let report = BorrowSlots { epoch: share as u32, number, map_version, blocks, steps };
        let has_ended = |epoch| self.shares[epoch as usize].has_ended;
        self.lender.lend(report, |_| Some(1), has_ended, 0).first().map_or(0, |(_, slots)| *slots)
    }

    fn next_report(&mut self, share: usize, mutant: Option<Mutant>) -> ModelReport {
        let own = || (0..2).filter(|block| self.holders[*block] == Some(share));
        let held = own().map(|block| self.running[block]).sum::<u32>();
        let blocks = match mutant {
            Some(Mutant::ClaimsAllBlocks) => Blocks::ALL,
            _ => own().fold(Blocks::NONE, |all, block| all.with(half(block))),
        };
        self.shares[share].reports += 1;
        let version = if mutant == Some(Mutant::IgnoresMoves) { 0 } else { self.map_version };
        (share, self.shares[share].reports, version, blocks, held + self.shares[share].borrowed)
    }

    fn successors(&self, mutant: Option<Mutant>) -> Vec<Self> {
        let mut all = Vec::new();
        let mut add = |change: &dyn Fn(&mut Self)| {
            let mut next = self.clone();
            change(&mut next);
            next.map_version += u64::from(next.holders != self.holders);
            all.extend((next.map_version <= MAP_CHANGES_MAX).then_some(next));
        };
        // Another owner takes over. The calls to its predecessor do not reach it.
        add(&|it| (it.lender, it.delayed) = (Lender::default(), None));
        add(&|it| {
            let Some(mut report) = it.delayed.take() else { return };
            if mutant == Some(Mutant::IgnoresNumbers) {
                report.1 = it.shares[report.0].reports + 1;
            }
            it.lend(report);
        });
        for block in 0..2 {
            add(&|it| it.running[block] = it.running[block].saturating_sub(1));
            add(&|it| {
                it.holders[block].take().into_iter().for_each(|from| it.shares[from].borrowed = 0);
            });
        }
        for share in (0..2).filter(|share| !self.shares[*share].has_ended) {
            if self.shares[share].reports < REPORTS_MAX {
                add(&|it| {
                    let report = it.next_report(share, mutant);
                    it.shares[share].borrowed += it.lend(report);
                });
                add(&|it| it.delayed = Some(it.next_report(share, mutant)));
            }
            add(&|it| {
                it.shares[share].has_ended = true;
                it.holders.iter_mut().for_each(|holder| _ = holder.take_if(|it| *it == share));
            });
            for block in 0..2 {
                match self.holders[block] {
                    None => add(&|it| it.holders[block] = Some(share)),
                    Some(holder) if holder == share && self.shares[share].borrowed > 0 => {
                        add(&|it| {
                            it.shares[share].borrowed -= 1;
                            it.running[block] += 1;
                        })
                    }
                    Some(_) => {}
                }
            }
        }
        all
    }
}

/// The most functions that run at once, up to the first excess.
fn most_running(mutant: Option<Mutant>) -> u32 {
    let mut open = vec![Cluster { holders: [Some(0), Some(1)], ..Cluster::default() }];
    let mut seen = HashSet::new();
    let mut most = 0;
    while let Some(cluster) = open.pop().filter(|_| most <= 1) {
        most = most.max(cluster.running.iter().sum());
        open.extend(cluster.successors(mutant).into_iter().filter(|it| seen.insert(it.clone())));
    }
    most
}

#[test]
fn no_crash_move_or_delay_exceeds_the_limit() {
    assert_eq!(most_running(None), 1);
}

#[test]
fn the_exploration_finds_each_mutant() {
    assert_eq!(most_running(Some(Mutant::ClaimsAllBlocks)), 2);
    assert_eq!(most_running(Some(Mutant::IgnoresNumbers)), 2);
    assert_eq!(most_running(Some(Mutant::IgnoresMoves)), 2);
}

#[test]
fn a_share_that_always_asks_first_does_not_keep_the_slot() {
    let mut cluster = Cluster { holders: [Some(0), Some(1)], ..Cluster::default() };
    let mut served = Vec::new();
    for share in [1, 0, 0, 1, 1, 0, 0, 1, 1] {
        let report = cluster.next_report(share, None);
        if cluster.lend(report) == 1 {
            served.push(share);
        }
    }
    assert_eq!(served, [0, 1, 0, 1]);
}
