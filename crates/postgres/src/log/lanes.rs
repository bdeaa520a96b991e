//! The queues of ordered deliveries in a spread store.

use std::{collections::HashMap, sync::Arc};

use handfast_core::{machine::Queued, share::Blocks};
use handfast_log::{
    Batch, LogError,
    lanes::{Entered, Front, Lanes},
};
use tokio_postgres::Row;

use super::{StoreLog, rows::number};
use crate::args::{Arg, arg, capped};

/// Most places that one batch fills in.
const FILL_AT_ONCE: usize = 4_096;

/// The places that streams have after the next append.
#[derive(Default)]
pub(super) struct Places(HashMap<Arc<str>, Vec<Queued>>);

/// The last arrays that `write_shared_changes` takes.
#[derive(Default)]
pub(super) struct Columns {
    laned: Vec<i32>,
    ends: Vec<i32>,
    branches: Vec<i16>,
    keys: Vec<Vec<u8>>,
}

impl Places {
    pub(super) fn of(mut self, batch: &Batch) -> Columns {
        let (mut columns, mut count) = (Columns::default(), 0);
        for (at, change) in (1..).zip(batch.changes()) {
            let Some(places) = self.0.remove(&change.stream) else { continue };
            for Queued { branch, key } in places {
                columns.branches.push(branch.into());
                columns.keys.push(key.into());
                count += 1;
            }
            columns.laned.push(at);
            columns.ends.push(count);
        }
        columns
    }
}

impl Columns {
    pub(super) fn args(&self) -> [Arg<'_>; 4] {
        [arg(&self.laned), arg(&self.ends), arg(&self.branches), arg(&self.keys)]
    }
}

impl StoreLog {
    /// The front of each lane, with the number of its first.
    fn read_fronts(&mut self, keys: &[Arc<str>]) -> Result<Vec<(Front, i64)>, LogError> {
        let bytes: Vec<_> = keys.iter().map(|key| key.as_bytes()).collect();
        let mut fronts = vec![(Front::default(), 0); keys.len()];
        for row in self.ask("SELECT * FROM {s}.lane_fronts($1)", &[arg(&bytes)])? {
            let (front, first) = &mut fronts[number(&row, 0) as usize - 1];
            let stream = Arc::from(self.rows.text(&row, 1)?);
            if front.first.is_some() {
                front.second = Some(stream);
            } else {
                *first = row.get(3);
                front.first = Some((stream, row.get::<_, i16>(2).to_le_bytes()[0]));
                front.has_turn = *first == 0;
            }
        }
        Ok(fronts)
    }
}

impl Lanes for StoreLog {
    fn set(&mut self, stream: &Arc<str>, queued: Vec<Queued>) {
        if let Some(shared) = &mut self.shared {
            shared.places.0.insert(Arc::clone(stream), queued);
        }
    }

    /// Reads first, so that those who only wait write nothing. The batch that gives a turn is
    /// acknowledged after the end of the delivery before, so that cannot be lost any more.
    fn fronts(&mut self, keys: &[Arc<str>]) -> Result<Vec<Front>, LogError> {
        let own = self.writer.tenure().blocks();
        let mut fronts = self.read_fronts(keys)?;
        let is_due = |(front, _): &(Front, i64)| {
            !front.has_turn && front.first.as_ref().is_some_and(|(stream, _)| own.holds(stream))
        };
        let mut due: Vec<_> = (0..keys.len()).filter(|at| is_due(&fronts[*at])).collect();
        if !due.is_empty() {
            // In one order for all shares, so that no two wait for each other.
            due.sort_unstable_by_key(|at| &keys[*at]);
            let asked: Vec<_> = due.iter().map(|at| Arc::clone(&keys[*at])).collect();
            let bytes: Vec<_> = asked.iter().map(|key| key.as_bytes()).collect();
            let numbers: Vec<_> = due.iter().map(|at| fronts[*at].1).collect();
            self.write(self.writer.reached(), "give_turns", &[arg(&bytes), arg(&numbers)])?;
            for (at, front) in due.into_iter().zip(self.read_fronts(&asked)?) {
                fronts[at] = front;
            }
        }
        Ok(fronts.into_iter().map(|(front, _)| front).collect())
    }

    fn unfilled(&mut self) -> Result<Blocks, LogError> {
        let rows = self.ask("SELECT number FROM {s}.lane WHERE key = ''", &[])?;
        Ok(rows.iter().map(|row: &Row| number(row, 0).to_le_bytes()[0]).collect())
    }

    fn fill(&mut self, blocks: Blocks, places: &[Entered]) -> Result<(), LogError> {
        // The last batch has no places, and says that these were all.
        let pieces = places.chunks(FILL_AT_ONCE).map(|piece| (Blocks::NONE, piece));
        for (blocks, piece) in pieces.chain([(blocks, &[][..])]) {
            let blocks: Vec<_> = blocks.iter().map(i32::from).collect();
            let keys: Vec<_> = piece.iter().map(|(_, place, _)| place.key.as_bytes()).collect();
            let positions: Vec<_> = piece.iter().map(|(.., at)| capped(*at)).collect();
            let streams: Vec<_> = piece.iter().map(|(stream, ..)| stream.as_bytes()).collect();
            let branches: Vec<i16> = piece.iter().map(|(_, at, _)| at.branch.into()).collect();
            let args = [arg(&blocks), arg(&keys), arg(&positions), arg(&streams), arg(&branches)];
            self.write(self.writer.reached(), "fill_lanes", &args)?;
        }
        Ok(())
    }
}
