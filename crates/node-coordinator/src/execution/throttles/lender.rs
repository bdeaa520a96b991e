//! Decides at the owner of a spread cluster which share may make the next calls of a limited step.
//! It has no clock and does no I/O, so that a test can try every order of events.
//!
//! Nothing is stored. Each share reports how many slots it holds, and which blocks (hash slots)
//! that count covers. Slots are lent only while the reports of the living shares cover every block.
//! So after a take-over, the death of a share or the move of a block, nothing is lent until each
//! run's new holder has counted the functions that may still be running.

use std::collections::BTreeMap;

use handfast_core::share::Blocks;

use super::BorrowSlots;
use crate::{model::call_rules::SagaStep, resources::limiter::SlotUse};

/// A share that has been silent for so long gets no turn, or it would keep slots from the others.
const WISH_LASTS_MS: u64 = 1_000;

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Lender {
    /// By the shares' epochs.
    shares: BTreeMap<u32, ShareReport>,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
struct ShareReport {
    number: u64,
    map_version: u64,
    at_ms: u64,
    blocks: Blocks,
    steps: BTreeMap<SagaStep, Loan>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Loan {
    /// As reported, with the slots that were lent since.
    slots: SlotUse,
    /// How often other shares have been served since this one was.
    times_passed: u8,
}

impl Lender {
    /// Takes a share's report, and returns the slots that it gets for each step.
    pub(super) fn lend(
        &mut self,
        report: BorrowSlots,
        concurrency_of: impl Fn(&SagaStep) -> Option<u32>,
        has_ended: impl Fn(u32) -> bool,
        now_ms: u64,
    ) -> Vec<(SagaStep, u32)> {
        let BorrowSlots { epoch, number, map_version, blocks, steps } = report;
        let known = self.shares.entry(epoch).or_default();
        // The share has given up waiting for this response, and has reported again.
        if number <= known.number {
            return Vec::new();
        }
        let loan = |(step, slots): &(SagaStep, SlotUse)| {
            let times_passed = known.steps.get(step).map_or(0, |loan| loan.times_passed);
            (step.clone(), Loan { slots: *slots, times_passed })
        };
        *known = ShareReport {
            number,
            map_version,
            at_ms: now_ms,
            blocks,
            steps: steps.iter().map(loan).collect(),
        };
        self.shares.retain(|epoch, _| !has_ended(*epoch));
        let counted = self.shares.values().fold(Blocks::NONE, |all, share| all.with(share.blocks));
        // A block may have left a share and come back since an older report, with a running call.
        let has_older = self.shares.values().any(|share| share.map_version != map_version);
        if counted != Blocks::ALL || has_older {
            return Vec::new();
        }
        let lent = steps.into_iter().filter_map(|(step, _)| {
            let slots = self.lend_step(epoch, &step, concurrency_of(&step)?, now_ms);
            (slots > 0).then_some((step, slots))
        });
        lent.collect()
    }

    /// Deals the free slots out to the shares that want some, first to the one that was passed over
    /// most often. Only the asking share's part is lent: the others fetch theirs.
    fn lend_step(&mut self, asker: u32, step: &SagaStep, concurrency: u32, now_ms: u64) -> u32 {
        let mut free = concurrency;
        let mut wishes = Vec::new();
        for (epoch, share) in &mut self.shares {
            let Some(loan) = share.steps.get_mut(step) else { continue };
            free = free.saturating_sub(loan.slots.held);
            if loan.slots.wanted > 0 && now_ms <= share.at_ms + WISH_LASTS_MS {
                wishes.push((*epoch, loan));
            }
        }
        wishes.sort_by_key(|(_, loan)| std::cmp::Reverse(loan.times_passed));
        let most_wanted = wishes.iter().map(|(_, loan)| loan.slots.wanted).max().unwrap_or(0);
        let dealt = (0..most_wanted)
            .flat_map(|round| wishes.iter().filter(move |(_, loan)| loan.slots.wanted > round))
            .take(free as usize);
        let lent = dealt.filter(|(epoch, _)| *epoch == asker).count() as u32;
        for (epoch, loan) in wishes.into_iter().filter(|_| lent > 0) {
            if epoch == asker {
                loan.slots.held += lent;
                loan.slots.wanted -= lent;
                loan.times_passed = 0;
            } else {
                loan.times_passed = loan.times_passed.saturating_add(1);
            }
        }
        lent
    }
}

#[cfg(test)]
mod tests;
