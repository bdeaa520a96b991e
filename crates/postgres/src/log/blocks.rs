//! The logs of transactions and keys in a spread store, where each share writes some blocks.

use std::{
    ops::Range,
    time::{Duration, Instant},
};

use handfast_core::share::Blocks;
use handfast_log::{Batch, Line, LogError, Position};
use handfast_storage::{LogName, Part};

use super::{
    StoreLog,
    lanes::Places,
    lists,
    rows::{Rows, number},
};
use crate::{
    args::{arg, bits, capped, placeholders},
    tenure::{PartitionId, Tenure},
    trouble::Trouble,
    writer::{Reached, Writer},
};

/// How many open streams of all shares are looked at in one round trip.
const OPEN_WALK: i64 = 32_768;

/// The last position that is older than `$2` ms, by the owner's notes; and the last of all.
const OLD: &str = "SELECT coalesce(( \
    SELECT position FROM {s}.age WHERE partition = $1 AND open_ms <= ( \
        SELECT open_ms - $2 FROM {s}.batch WHERE partition = $1 ORDER BY number DESC LIMIT 1 \
    ) ORDER BY open_ms DESC LIMIT 1), 0), {s}.last_position($1)";

/// What such a log has beside its writer.
#[derive(Default)]
pub(super) struct Shared {
    /// The last position of any share, as far as this one has seen.
    pub last: Position,
    /// The share's last batch that took or gave blocks, when this log last looked.
    pub moved: i64,
    /// For the next append.
    pub places: Places,
    /// Of the log of keys: `time_of_keys()`, and when that was read.
    time: Option<(Duration, Instant)>,
}

impl Shared {
    /// The time by which the answers of keys expire, at every share.
    pub(super) fn time_of_keys(&self) -> Option<Duration> {
        self.time.map(|(time, read)| time + read.elapsed())
    }
}

/// Whether several shares write this log.
pub(super) fn is_shared(tenure: &Tenure, name: LogName) -> bool {
    tenure.is_spread() && matches!(name, LogName::Transactions | LogName::Keys)
}

/// As [`Spread::visit_open`](handfast_storage::Spread::visit_open).
pub(crate) fn visit_open(
    tenure: &Tenure,
    name: LogName,
    blocks: Blocks,
    visit: &mut dyn FnMut(Line),
) -> Result<(), LogError> {
    let Some(share) = tenure.share().filter(|_| !blocks.is_empty()) else { return Ok(()) };
    // A server that has the last take has all that earlier holders have written.
    let mut reader = Writer::reading(tenure, PartitionId::blocks_of(share));
    let rows = Rows::new(tenure.database().location(), name);
    let (kind, blocks) = (PartitionId::of(Part::Log(name)).0, bits(blocks));
    let sql = "SELECT * FROM {s}.open_streams_in($1, $2::bit(256), $3, $4)";
    let mut next = Some(i64::MAX);
    while let Some(before) = next.take() {
        for row in reader.read(sql, &[arg(&kind), arg(&blocks), arg(&before), arg(&OPEN_WALK)])? {
            match row.get::<_, Option<&[u8]>>(0) {
                Some(_) => visit(lists::line(&rows, &row)?),
                None => next = Some(row.get(5)),
            }
        }
    }
    Ok(())
}

impl StoreLog {
    /// Reads what all shares have in common.
    pub(super) fn begin_shared(&mut self) -> Result<(), LogError> {
        if self.name == LogName::Keys {
            let rows = self.ask("SELECT greatest({s}.time_of_keys(), 0)", &[])?;
            let time = rows.first().map(|row| Duration::from_millis(number(row, 0)));
            let time = time.map(|time| (time, Instant::now()));
            self.shared.iter_mut().for_each(|shared| shared.time = time);
        }
        self.old_position(0).map(drop)
    }

    /// A former primary may have this log's last batch, and lack what was written in a block before
    /// it was taken. It cannot have a batch that was acknowledged after the take.
    pub(super) fn follow_moves(&mut self) -> Result<(), LogError> {
        let tenure = self.writer.tenure();
        let (Some(shared), Some(share)) = (&mut self.shared, tenure.share()) else { return Ok(()) };
        let moved = tenure.last_batch(PartitionId::blocks_of(share));
        if std::mem::replace(&mut shared.moved, moved) == moved {
            return Ok(());
        }
        self.ahead.forget_all();
        self.forget_pruned();
        self.confirm_layout()
    }

    /// The positions of the records are in the range, which may have those of other shares, too.
    pub(super) fn append_shared(
        &mut self,
        batch: &Batch,
        now_ms: u64,
    ) -> Result<Range<Position>, LogError> {
        self.follow_moves()?;
        let (tenure, before) = (self.writer.tenure(), self.writer.reached());
        let own = tenure.blocks();
        if batch.changes().iter().any(|change| !own.holds(&change.stream)) {
            return Err(tenure.end(Trouble::Final {
                cause: "this node was about to write in a block that it does not hold".into(),
                cure: "Nothing was written. This is a defect; please report it.".into(),
            }));
        }
        let changes = self.changes(batch, 0, now_ms);
        let places = self.shared.as_mut().map(|shared| std::mem::take(&mut shared.places));
        let places = places.unwrap_or_default().of(batch);
        let (function, mut args) = changes.shared_call();
        args.extend(places.args());
        let reached = Reached { stamp: now_ms, ..before };
        let call = format!("{{s}}.{function}({})", placeholders(1, args.len()));
        let row = self.write_reading_ahead(reached, &call, &args)?;
        let (first, last) = match row.get::<_, Option<Vec<i64>>>(0).as_deref() {
            Some(&[first, last]) => (first.cast_unsigned(), last.cast_unsigned()),
            _ => self.positions_of(batch)?,
        };
        self.saw(last);
        Ok(first..last + 1)
    }

    /// The first and the last position of the batch that an attempt without an answer has written.
    /// Records before a snapshot are not stored, so the snapshot stands for them.
    fn positions_of(&mut self, batch: &Batch) -> Result<(Position, Position), LogError> {
        let changes = batch.changes();
        let names = [0, changes.len() - 1].map(|at| &*changes[at].stream);
        let pages =
            self.pages(&names, 0, usize::MAX)?.into_iter().collect::<Result<Vec<_>, _>>()?;
        let first = pages[0].get(pages[0].len().saturating_sub(changes[0].records.len()));
        let positions =
            first.zip(pages[1].last()).map(|(first, last)| (first.position, last.position));
        positions.ok_or_else(|| self.rows.damaged("its last batch has no records".into()))
    }

    fn saw(&mut self, position: Position) {
        self.shared.iter_mut().for_each(|shared| shared.last = shared.last.max(position));
    }

    /// Reads how far all shares have come. Returns the last position that is older than `kept_ms`.
    ///
    /// Only the owner counts the time and writes the notes, so no clocks are compared, and a stream
    /// is as old at one share as at another.
    pub(super) fn old_position(&mut self, kept_ms: u64) -> Result<Position, LogError> {
        let (kind, kept) = (self.kind, capped(kept_ms));
        let row = self.ask(OLD, &[arg(&kind), arg(&kept)])?.pop().expect("it selects from nothing");
        self.saw(number(&row, 1));
        Ok(number(&row, 0))
    }

    /// Only its holder prunes a stream, since it may have that one in memory.
    pub(super) fn prune_own(&mut self, last: Position, limit: usize) -> Result<usize, LogError> {
        let tenure = self.writer.tenure();
        let blocks: Vec<_> = tenure.blocks().iter().map(i32::from).collect();
        let (kind, epoch) = (self.kind, i64::from(tenure.epoch().number));
        let (last, most) = (capped(last), capped(limit));
        if blocks.is_empty() || last == 0 {
            return Ok(0);
        }
        let args = [arg(&kind), arg(&blocks), arg(&last), arg(&most)];
        let rows = self.ask("SELECT * FROM {s}.old_streams_in($1, $2, $3, $4)", &args)?;
        let names: Vec<&[u8]> = rows.iter().map(|row| row.get(0)).collect();
        if !names.is_empty() {
            let args = [arg(&kind), arg(&epoch), arg(&last), arg(&names)];
            self.write(self.writer.reached(), "remove_own_streams", &args)?;
        }
        Ok(names.len())
    }
}
