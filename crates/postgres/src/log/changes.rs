//! A batch as the arrays that `add_records` takes.

use handfast_log::{Batch, Position};

use super::packs;
use crate::args::{Arg, arg};

/// The slot of a stream. It is stored, so it never changes.
pub(super) fn slot(name: &str) -> i32 {
    (crc32fast::hash(name.as_bytes()) & 0xFFFF).cast_signed()
}

#[derive(Default)]
pub(super) struct Changes<'a> {
    kind: i16,
    at_ms: i64,
    snapshots: Vec<&'a [u8]>,
    // For each change.
    names: Vec<&'a [u8]>,
    slots: Vec<i32>,
    states: Vec<&'a [u8]>,
    labels: Vec<&'a [u8]>,
    marks: Vec<Option<&'a [u8]>>,
    opens: Vec<bool>,
    keeps: Vec<bool>,
    cuts: Vec<bool>,
    counts: Vec<i64>,
    lasts: Vec<i64>,
    // For each row of records.
    changes: Vec<i32>,
    followers: Vec<i64>,
    bodies: Vec<Vec<u8>>,
}

impl<'a> Changes<'a> {
    /// The first record gets the position after `last`.
    pub(super) fn new(
        kind: i16,
        batch: &'a Batch,
        last: Position,
        at_ms: u64,
        may_pack: bool,
    ) -> Self {
        let mut all = Self { kind, at_ms: at_ms.cast_signed(), ..Self::default() };
        let mut last = last.cast_signed();
        for (place, change) in (1..).zip(batch.changes()) {
            let count = change.records.len() as i64;
            last += count;
            all.names.push(change.stream.as_bytes());
            all.slots.push(slot(&change.stream));
            all.states.push(change.summary.state.as_bytes());
            all.labels.push(change.summary.label.as_bytes());
            all.marks.push(change.summary.mark().map(str::as_bytes));
            all.opens.push(change.open);
            all.keeps.push(change.kept);
            all.cuts.push(change.snapshot);
            all.counts.push(count);
            all.lasts.push(last);
            let mut records = &change.records[..];
            if change.snapshot {
                all.snapshots.push(change.stream.as_bytes());
                records = &records[records.len() - 1..];
            }
            all.add_rows(place, records, may_pack);
        }
        all
    }

    fn add_rows(&mut self, place: i32, mut records: &[String], may_pack: bool) {
        while let Some(first) = records.first() {
            let (body, count) = match may_pack {
                true => packs::pack_first(records),
                false => (first.as_bytes().to_vec(), 1),
            };
            records = &records[count..];
            self.changes.push(place);
            self.followers.push(records.len() as i64);
            self.bodies.push(body);
        }
    }

    pub(super) fn last_position(&self) -> Position {
        self.lasts.last().expect("an empty batch is only confirmed").cast_unsigned()
    }

    pub(super) fn args(&self) -> [Arg<'_>; 16] {
        [
            arg(&self.kind),
            arg(&self.at_ms),
            arg(&self.snapshots),
            arg(&self.names),
            arg(&self.slots),
            arg(&self.states),
            arg(&self.labels),
            arg(&self.marks),
            arg(&self.opens),
            arg(&self.keeps),
            arg(&self.cuts),
            arg(&self.counts),
            arg(&self.lasts),
            arg(&self.changes),
            arg(&self.followers),
            arg(&self.bodies),
        ]
    }
}
