//! The rules by which the node drains an outbox table: where a read begins, and which rows may be
//! stored at the same time.
//!
//! A row gets its number at its insertion, and becomes visible at its commit, so a low number can
//! appear late. Reading from the start each time would walk over all deleted rows that an old
//! snapshot keeps. So reads begin at a *floor*, which rises only past numbers that are *settled*,
//! which means that no writer can still commit one of them, and that a later read has covered.

use alloc::{
    collections::{BTreeMap, BTreeSet},
    vec::Vec,
};

/// Where reads begin.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct ReadFloor {
    /// Reads ask for the numbers above this one.
    pub floor: i64,
    /// The highest number that a read has returned.
    pub highest_seen: i64,
}

impl ReadFloor {
    /// Notes a read whose rows are dealt with, but for those from `first_left` on, which is also
    /// the number after the last row of a full page. `settled` must be known from before the read.
    pub fn note_read(&mut self, settled: i64, last_row: Option<i64>, first_left: Option<i64>) {
        self.highest_seen = self.highest_seen.max(last_row.unwrap_or(0));
        let covered = first_left.map_or(i64::MAX, |number| number - 1);
        self.floor = self.floor.max(settled.min(covered));
    }
}

/// Finds settled numbers from the writers that a database lists. Whoever has a number below one
/// that was seen has ended, or is among the writers that are listed after that.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct WriterWatch<W> {
    settled: i64,
    /// The number that is settled when none of `awaited` is left.
    candidate: i64,
    awaited: BTreeSet<W>,
}

impl<W> Default for WriterWatch<W> {
    fn default() -> Self {
        Self { settled: 0, candidate: 0, awaited: BTreeSet::new() }
    }
}

impl<W: Ord> WriterWatch<W> {
    /// The highest settled number. `writers` were listed after `highest_seen` was read.
    pub fn settled(&mut self, highest_seen: i64, writers: BTreeSet<W>) -> i64 {
        if writers.is_empty() {
            self.candidate = highest_seen;
        }
        if self.awaited.is_disjoint(&writers) {
            self.settled = self.candidate;
            self.candidate = highest_seen;
            self.awaited = writers;
        }
        self.settled
    }
}

/// Divides rows into *waves*, given the *lanes* of each row. A wave is stored at once, and after
/// those before it. Rows that share a lane are in waves of their own order, or in one wave if the
/// lane `is_kept_within_wave` by other means.
pub fn waves<'a, L: Ord + 'a>(
    lanes_of_rows: impl Iterator<Item = &'a [L]>,
    is_kept_within_wave: impl Fn(&L) -> bool,
) -> Vec<Vec<usize>> {
    let mut waves = Vec::<Vec<usize>>::new();
    let mut next_wave = BTreeMap::<&L, usize>::new();
    for (row, lanes) in lanes_of_rows.enumerate() {
        let wave = lanes.iter().filter_map(|lane| next_wave.get(lane)).max().copied().unwrap_or(0);
        let next = |lane| wave + usize::from(!is_kept_within_wave(lane));
        next_wave.extend(lanes.iter().map(|lane| (lane, next(lane))));
        waves.resize_with(waves.len().max(wave + 1), Vec::new);
        waves[wave].push(row);
    }
    waves
}
