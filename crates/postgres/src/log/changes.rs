//! A batch as the arrays that `write_changes` takes.

use handfast_log::{Batch, Position};

use super::packs;
use crate::{
    args::{Arg, arg},
    schema::LogLayout,
};

/// The slot of a stream. It is stored, so it never changes.
pub(super) fn slot(name: &str) -> i32 {
    (crc32fast::hash(name.as_bytes()) & 0xFFFF).cast_signed()
}

#[derive(Default)]
pub(super) struct Changes<'a> {
    kind: i16,
    at_ms: i64,
    /// Whether the store has `finished`, and the functions that write it.
    has_generations: bool,
    /// Where the streams go that this batch finishes.
    pub generation: i16,
    /// The names that may be in `finished`.
    pub unchecked: Vec<&'a [u8]>,
    /// Of all records.
    positions: Vec<i64>,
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
    /// The number of records up to its last. In the older layouts, that record's position.
    ends: Vec<i64>,
    // For each row of records.
    changes: Vec<i32>,
    followers: Vec<i64>,
    bodies: Vec<Vec<u8>>,
}

impl<'a> Changes<'a> {
    pub(super) fn new(kind: i16, batch: &'a Batch, at_ms: u64, layout: LogLayout) -> Self {
        let has_generations = layout >= LogLayout::Generations;
        let mut all = Self { kind, at_ms: at_ms.cast_signed(), has_generations, ..Self::default() };
        // Nodes up to 0.4.0 cannot read packs, and only a later layout keeps those nodes out.
        let may_pack = layout >= LogLayout::Labels;
        let mut last = 0;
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
            all.ends.push(last);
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

    /// Gives the first record the position after `last`. A share gives 0, as the store places its
    /// records.
    pub(super) fn place_after(&mut self, last: Position) {
        let last = last.cast_signed();
        self.positions = (last + 1..).take(self.counts.iter().sum::<i64>() as usize).collect();
        if !self.has_generations {
            self.ends.iter_mut().for_each(|end| *end += last);
        }
    }

    pub(super) fn last_position(&self) -> Position {
        self.positions.last().expect("an empty batch is only confirmed").cast_unsigned()
    }

    /// The function that writes it for the only writer of a log, and its arguments.
    pub(super) fn call(&self) -> (&'static str, Vec<Arg<'_>>) {
        let mut args = self.args();
        if !self.has_generations {
            return ("add_records", args);
        }
        args.push(arg(&self.positions));
        ("write_changes", args)
    }

    /// The function that writes it for a share, and its arguments before those of lanes.
    pub(super) fn shared_call(&self) -> (&'static str, Vec<Arg<'_>>) {
        let function =
            if self.has_generations { "write_shared_changes" } else { "add_shared_records" };
        (function, self.args())
    }

    fn args(&self) -> Vec<Arg<'_>> {
        let mut args = vec![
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
            arg(&self.ends),
            arg(&self.changes),
            arg(&self.followers),
            arg(&self.bodies),
        ];
        if self.has_generations {
            args.extend([arg(&self.generation), arg(&self.unchecked)]);
        }
        args
    }
}
