//! The newest records in memory, so that a stream that has just changed can be read before the
//! database has the change.
//!
//! Few of them are ever read, so they are kept as the bytes that the journal has: keeping one
//! allocates nothing.

use std::{
    collections::HashMap,
    hash::{BuildHasher as _, RandomState},
    iter, mem,
};

use super::{
    index::Index,
    written::{self, Changed},
};
use crate::{
    journal::Address,
    log::{Batch, Position},
};

/// A generation that is used again keeps room for this many bytes, and as many changes as fit.
const KEPT_BYTES: usize = 1 << 20;
const KEPT_CHANGES: usize = KEPT_BYTES / 256;

/// The records that the database may lack, and some that it has.
#[derive(Debug, Default)]
pub(super) struct Recent {
    /// The older generation is dropped when the database has all of it. Then the younger one takes
    /// its place.
    old: Generation,
    young: Generation,
    /// Callers choose the names, so this is the hash that they cannot make collide.
    hasher: RandomState,
}

#[derive(Debug, Default)]
struct Generation {
    bytes: Vec<u8>,
    changes: Vec<Kept>,
    /// By the hash of a name, the last of `changes` with it.
    last: HashMap<u64, usize, foldhash::fast::RandomState>,
    /// The journal has all of it before this address.
    end: Address,
}

/// A change.
#[derive(Debug)]
struct Kept {
    /// Where it begins in the bytes.
    from: usize,
    /// The change before it whose name has the same hash.
    before: Option<usize>,
    /// The position of its first record.
    first: Position,
    at_ms: u64,
}

/// A record that was appended.
#[derive(Clone, Copy, Debug)]
pub(super) struct Added<'a> {
    pub position: Position,
    pub at_ms: u64,
    pub body: &'a str,
    /// Whether the records before it are never read again.
    pub is_snapshot: bool,
}

impl Recent {
    /// Adds a batch that begins at position `first`, and that the journal has before `end`.
    pub fn add(&mut self, batch: &Batch, first: Position, at_ms: u64, end: Address, index: &Index) {
        if index.has(self.old.end) {
            mem::swap(&mut self.old, &mut self.young);
            self.young.clear();
        }
        let Generation { bytes, changes, last, .. } = &mut self.young;
        let mut first = first;
        for change in batch.changes() {
            let before = last.insert(self.hasher.hash_one(&*change.stream), changes.len());
            changes.push(Kept { from: bytes.len(), before, first, at_ms });
            written::write_change(change, bytes);
            first += change.records.len() as u64;
        }
        self.young.end = end;
    }

    /// The records of a stream, in order.
    pub fn of(&self, stream: &str) -> Vec<Added<'_>> {
        let hash = self.hasher.hash_one(stream);
        let changes = [&self.young, &self.old].into_iter().flat_map(|some| some.back_from(hash));
        let mut added = Vec::new();
        for (&Kept { first, at_ms, .. }, change) in changes.filter(|(_, it)| it.stream == stream) {
            let count = change.records.len();
            added.extend(change.records.iter().enumerate().rev().map(|(index, body)| {
                let is_snapshot = change.snapshot && index + 1 == count;
                Added { position: first + index as u64, at_ms, body, is_snapshot }
            }));
        }
        added.reverse();
        added
    }
}

impl Generation {
    /// The changes whose names have this hash, the last one first.
    fn back_from(&self, hash: u64) -> impl Iterator<Item = (&Kept, Changed<'_>)> {
        let kept = |index: usize| &self.changes[index];
        let last = self.last.get(&hash).copied().map(kept);
        iter::successors(last, move |later| later.before.map(kept)).map(|kept| {
            (kept, Changed::read(&mut &self.bytes[kept.from..]).expect("it was written here"))
        })
    }

    fn clear(&mut self) {
        self.bytes.clear();
        self.bytes.shrink_to(KEPT_BYTES);
        self.changes.clear();
        self.changes.shrink_to(KEPT_CHANGES);
        self.last.clear();
        self.last.shrink_to(KEPT_CHANGES);
    }
}
