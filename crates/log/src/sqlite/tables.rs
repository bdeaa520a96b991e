//! The writing connection to the database, and how far the database has followed the journal.

use std::{path::PathBuf, sync::Arc};

use rusqlite::{Connection, TransactionBehavior};

use super::{
    append,
    fault::fault,
    from_sql,
    names::Names,
    opening::{meta, set_meta},
    to_sql,
    written::{Pieces, Written},
};
use crate::{
    journal::{self, Address, Fault, Scan, Segments},
    log::{LogError, Position},
};

/// About how many bytes of the journal one transaction takes. More bytes would save little time.
/// Whoever else needs the connection waits for the transaction.
pub(super) const SLICE: u64 = 1 << 20;

/// The tables, as far as they have followed the journal.
#[derive(Debug)]
pub(super) struct Tables {
    pub connection: Connection,
    pub file: PathBuf,
    /// The id of the journal; 0 if there is none yet.
    pub journal: u64,
    /// Its batches before this address are in the tables.
    pub at: Address,
    /// The position of the last one's last record.
    pub position: Position,
    /// How often streams were pruned.
    pub prunings: u64,
    /// Pruning has looked at all records up to here. A stream that it did not remove can change
    /// only by a later record, so pruning need not look there again.
    pub pruned: Position,
    pub names: Arc<Names>,
}

impl Tables {
    /// Those of a new database.
    pub fn new(connection: Connection, file: PathBuf) -> Self {
        let (journal, at, position, prunings, pruned, names) = (0, 0, 0, 0, 0, Arc::default());
        Self { connection, file, journal, at, position, prunings, pruned, names }
    }

    /// Reads where the database is.
    pub fn read(connection: Connection, file: PathBuf) -> rusqlite::Result<Self> {
        let number = |key| Ok::<_, rusqlite::Error>(meta(&connection, key)?.map_or(0, from_sql));
        let position = last_position(&connection)?;
        let (at, prunings) = (number("journal_from")?, number("prunings")?);
        let journal = meta(&connection, "journal")?.map_or(0, i64::cast_unsigned);
        let pruned = number("pruned_to")?;
        Ok(Self { journal, at, position, prunings, pruned, ..Self::new(connection, file) })
    }

    /// Follows a new journal, which has batches after those that are here.
    pub fn begin_journal(&mut self) -> rusqlite::Result<()> {
        let id = self.connection.query_row("SELECT random()", [], |row| row.get::<_, i64>(0))?;
        (self.journal, self.at) = (id.cast_unsigned(), journal::FIRST);
        Ok(())
    }

    /// Whether each transaction is synced.
    pub fn sync_each(&self, yes: bool) -> rusqlite::Result<()> {
        self.connection.pragma_update(None, "synchronous", if yes { "FULL" } else { "NORMAL" })
    }

    /// Writes the next batches of the journal that begin before `end`, in one transaction.
    ///
    /// # Errors
    /// Nothing was written; it can be tried again.
    pub fn follow(&mut self, segments: &Arc<Segments>, end: Address) -> Result<(), LogError> {
        let (slice, at) = slice(segments, self.at, end)?;
        let (mut batches, mut position) = (Vec::with_capacity(slice.len()), self.position);
        for (here, bytes) in &slice {
            let batch = Written::read(bytes)
                .filter(|batch| batch.follows(position, self.prunings))
                .ok_or_else(|| damaged(segments, *here))?;
            position = batch.last();
            batches.push(batch);
        }
        self.write(&batches, at).map_err(fault("append to", &self.file))?;
        (self.at, self.position) = (at, position);
        Ok(())
    }

    /// Writes batches, after which the journal goes on at `at`.
    fn write(&mut self, batches: &[Written<'_>], at: Address) -> rusqlite::Result<()> {
        let write = self.connection.transaction_with_behavior(TransactionBehavior::Immediate)?;
        append::write(&write, &self.names, batches)?;
        set_meta(&write, "journal_from", to_sql(at))?;
        write.commit()
    }

    /// Makes a change that the journal does not have. It is synced, with everything before it.
    pub fn change<T>(
        &mut self,
        change: impl FnOnce(&mut Self) -> rusqlite::Result<T>,
    ) -> Result<T, LogError> {
        let changed = self.sync_each(true).and_then(|()| change(self));
        // If this fails, the next transactions take longer, and nothing else is wrong.
        let _ = self.sync_each(false);
        changed.map_err(fault("append to", &self.file))
    }

    /// Moves the write-ahead file into the database. Returns whether all of it is there and synced.
    pub fn checkpoint(connection: &Connection) -> rusqlite::Result<bool> {
        connection.query_row("PRAGMA wal_checkpoint(PASSIVE)", [], |row| {
            // If a tool has a checkpoint under way, nothing was done, and there are no numbers.
            let is_busy: bool = row.get(0)?;
            Ok(!is_busy && row.get::<_, i64>(1)? == row.get::<_, i64>(2)?)
        })
    }
}

/// The last position that the database knows of, pruned or not.
pub(super) fn last_position(connection: &Connection) -> rusqlite::Result<Position> {
    let last = "SELECT ifnull(max(position), 0) FROM record";
    let last = from_sql(connection.query_row(last, [], |row| row.get(0))?);
    Ok(last.max(meta(connection, "last_position")?.map_or(0, from_sql)))
}

/// Batches as bytes, each with the address of its last frame.
type Slice = Vec<(Address, Vec<u8>)>;

/// The batches of one transaction from `from` on, and where the next one begins.
fn slice(
    segments: &Arc<Segments>,
    from: Address,
    end: Address,
) -> Result<(Slice, Address), LogError> {
    let mut scan = Scan::new(Arc::clone(segments), from, end);
    let (mut slice, mut at, mut pieces) = (Vec::new(), from, Pieces::default());
    while at < end.min(from + SLICE) {
        let frame = match scan.next_frame() {
            Ok(Some(frame)) => frame,
            Ok(None) => return Ok((slice, end)),
            Err(Fault::Damaged { from, .. }) => return Err(damaged(segments, from)),
            Err(Fault::Log(error)) => return Err(error),
        };
        if let Some(batch) = pieces.add(frame.payload) {
            slice.push((frame.at, batch.to_vec()));
            at = frame.next;
        }
    }
    Ok((slice, at))
}

fn damaged(segments: &Segments, at: Address) -> LogError {
    let file = segments.find(at).map(|segment| segments.path(segment)).unwrap_or_default();
    LogError::Damaged { file, what: format!("the batch at address {at} is not as it was written") }
}
