//! The embedded engine: a journal that is the truth, and a SQLite database that follows it.
//!
//! An append is one write and one sync of the [`journal`](crate::journal). The database gets the
//! batch a moment later (`index.rs`), with one row of `stream` for each stream and one row of
//! `record` for each record. It notes up to where it has followed the journal, and an opening
//! writes the rest (`opening.rs`). What only the database has, such as the number of starts, and
//! removals, is synced there at once.
//!
//! Everything that reads sees what was acknowledged. The partition finds the newest records of a
//! stream in memory (`recent.rs`). For all other questions, what the database lacks is written
//! first.
//!
//! Files in the data directory: `*.segment` (the journal), `log.db` with `log.db-wal` and
//! `log.db-shm` (SQLite's), `watermark`, `owner`. The partition's thread owns the log. [`Reader`]s
//! have their own connections.

use std::{
    fs::DirBuilder,
    ops::Range,
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    time::Duration,
};

use handfast_core::id::Cluster;
use rusqlite::Connection;

use crate::{
    files::{Files, make_private, private},
    journal::{Address, Group, Journal},
    log::{Batch, Entry, Log, LogError, Position},
    owner::{self, Owner},
    transfer::{Import, LogItem},
    watermark::{self, Mark, Watermark, Witness},
};

mod age;
mod append;
mod export;
mod fault;
mod import;
mod index;
mod labels;
mod names;
mod node_log;
mod opening;
mod prune;
mod reader;
mod recent;
mod records;
mod rest;
mod scan;
pub mod schema;
mod tables;
mod written;

pub(crate) use age::NOTES;
use fault::fault;
use index::Follower;
use node_log::SharedReaders;
pub use opening::AcceptedLoss;
pub use reader::{Line, ListQuery, Page, Reader, Readers, WALK_MAX};
use recent::Recent;
use tables::Tables;
use written::Head;

/// The database's name within the data directory.
pub const FILE: &str = "log.db";
/// If a file of this name is in the data directory, the loss of the log's end, or of all of it, is
/// accepted. The start that does so removes the file.
pub const ACCEPT_LOSS: &str = "accept-loss";
/// How far positions jump after an accepted loss of the log's end. The journal has fewer records
/// that the database lacks, so no lost position, which may be a fencing token, is ever used again.
pub const ACCEPTED_LOSS: u64 = 1 << 24;
/// How far the number of starts jumps then. It is part of the branches' names in the databases.
pub const ACCEPTED_LOSS_EPOCHS: u32 = 1_000;

/// SQLite's page cache, in KiB: enough for the pages that a transaction writes, and more. The
/// system caches the rest of the log.
const CACHE_KIB: i64 = 8 * 1024;
/// How long to wait for an operator's tool that holds the database.
const BUSY_WAIT: Duration = Duration::from_secs(5);
/// The files that must stay in place while the log is open.
const OPEN_FILES: [&str; 5] = [FILE, "log.db-wal", "log.db-shm", watermark::FILE, owner::FILE];

/// The engine.
#[derive(Debug)]
pub struct Sqlite {
    // The first field, so that its connections are closed before the last one that writes.
    shared: OnceLock<SharedReaders>,
    journal: Journal,
    /// For reading, so that it need not wait for what the follower writes.
    reads: Connection,
    follower: Follower,
    recent: Recent,
    watermark: Watermark,
    file: PathBuf,
    files: Files,
    cluster: Cluster,
    id: u64,
    mark: Mark,
    /// How often streams were pruned.
    prunings: u64,
    /// The journal's files have no record up to this position any more.
    erased_to: Position,
    accepted: Option<AcceptedLoss>,
    /// A batch as bytes.
    bytes: Vec<u8>,
    /// Room for one piece of them, and for its address.
    piece: (Group, Vec<Address>),
    // The last field, so that the directory is released after everything else is closed.
    _owner: Owner,
}

/// How to open a log.
#[derive(Clone, Debug, Default)]
pub struct SqliteOptions {
    /// The cluster that the log must belong to. If absent, the log may belong to any, and a new log
    /// gets a random name.
    pub cluster: Option<Cluster>,
    /// Most pages of 4 KiB that the database may have; no bound if absent.
    pub pages_max: Option<u32>,
}

impl Sqlite {
    /// Opens the log in `dir`. Creates both if they do not exist.
    ///
    /// # Errors
    /// Each says what to do. [`LogError::Lost`] and [`LogError::Damaged`] leave every file as it
    /// was, so that copies can be taken.
    pub fn open(dir: &Path, options: SqliteOptions) -> Result<Self, LogError> {
        let owner = take(dir)?;
        import::check_none_unfinished(dir)?;
        for name in OPEN_FILES {
            let file = dir.join(name);
            let made = make_private(&file);
            made.map_err(|error| LogError::from_io(error, "take from others", file))?;
        }
        opening::open(dir, options, owner)
    }

    /// Begins a new log in `dir`, to be filled from an export. Creates the directory if it does not
    /// exist. It cannot be opened until this import, or a later one, is finished.
    ///
    /// # Errors
    /// The directory has a log, is in use, or cannot be written.
    pub fn import(dir: &Path) -> Result<Box<dyn Import<LogItem>>, LogError> {
        Ok(Box::new(import::Importing::begin(dir, take(dir)?)?))
    }

    /// How far the log in `dir` goes, whatever its watermark says. Changes nothing in the log.
    ///
    /// # Errors
    /// It is in use, or cannot be read.
    pub fn end_of(dir: &Path) -> Result<Mark, LogError> {
        let _owner = Owner::take(dir)?;
        opening::end_of(dir)
    }

    /// Tells a witness of each later append.
    pub fn add_witness(&mut self, witness: Witness) {
        self.watermark.add_witness(witness);
    }

    /// The cluster that the log belongs to.
    pub fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    /// Distinguishes this log from all others of its cluster. Copies of the log have the same id.
    pub fn id(&self) -> u64 {
        self.id
    }

    /// A random secret, for names that nobody else can make up. Copies of the log have the same.
    ///
    /// # Errors
    /// It could not be read.
    pub fn secret(&self) -> Result<[u8; 32], LogError> {
        let secret = opening::meta(&self.reads, "secret").map_err(fault("read", &self.file))?;
        secret.ok_or_else(|| LogError::Damaged {
            file: self.file.clone(),
            what: "its secret is gone".into(),
        })
    }

    /// How long the log was open, in all openings before this one. After a crash, some seconds may
    /// be missing, but never too many are counted.
    ///
    /// # Errors
    /// It could not be read.
    pub fn open_before(&self) -> Result<Duration, LogError> {
        let ms = opening::meta(&self.reads, "open_ms").map_err(fault("read", &self.file))?;
        Ok(Duration::from_millis(from_sql(ms.unwrap_or(0))))
    }

    /// The data directory.
    pub fn dir(&self) -> &Path {
        self.file.parent().expect("the file is within the data directory")
    }

    /// The read side, for other threads.
    pub fn readers(&self) -> Readers {
        Readers::new(self.dir().into(), self.files.clone(), Arc::clone(self.follower.index()))
    }

    /// Saves the content of the log if one of its files is gone.
    fn rescue(&self, checked: Result<(), LogError>) -> Result<(), LogError> {
        match checked {
            Err(LogError::Gone { file, .. }) => Err(LogError::Gone { file, saved: self.save() }),
            checked => checked,
        }
    }

    /// Saves the content of the open log to a new file in the data directory.
    fn save(&self) -> Option<PathBuf> {
        let saved = (1..10).map(|number| self.dir().join(format!("log.db.saved-{number}")));
        let saved = saved.into_iter().find(|saved| !saved.exists())?;
        let made = private().write(true).create_new(true).open(&saved).ok()?;
        let name = saved.to_str()?;
        let into = self.follower.index().with(|tables| {
            let into = tables.connection.execute("VACUUM INTO ?1", [name]);
            into.map_err(fault("save", &tables.file))
        });
        (into.is_ok() && made.sync_all().is_ok()).then_some(saved)
    }

    /// The last loss that was accepted, if there ever was one.
    pub fn accepted_loss(&self) -> Option<AcceptedLoss> {
        self.accepted
    }

    /// Streams that were open at an accepted loss, the last or an earlier one, and were not
    /// released since.
    ///
    /// # Errors
    /// They could not be read.
    pub fn held(&self) -> Result<Vec<String>, LogError> {
        held(&self.reads).map_err(fault("read", &self.file))
    }

    /// Records durably that a stream from [`Sqlite::held`] may continue.
    ///
    /// # Errors
    /// As for [`Log::append`].
    pub fn release(&mut self, stream: &str) -> Result<(), LogError> {
        let held = format!("held {stream}");
        self.change(|tables| {
            tables.connection.execute("DELETE FROM meta WHERE key = ?1", [held]).map(drop)
        })
    }

    /// Adds the time that has passed since the last call, or since the log was opened. Returns the
    /// last position that is older than `kept`, for [`Log::prune`]. Only the time while the log is
    /// open counts; clocks do not matter.
    ///
    /// # Errors
    /// As for [`Log::append`].
    pub fn aged(&mut self, passed: Duration, kept: Duration) -> Result<Position, LogError> {
        self.change(|tables| age::add(&mut tables.connection, tables.position, passed, kept))
    }

    /// Makes a durable change that is in the database only.
    fn change<T>(
        &self,
        change: impl FnOnce(&mut Tables) -> rusqlite::Result<T>,
    ) -> Result<T, LogError> {
        self.follower.index().with(|tables| tables.change(change))
    }

    /// Leaves only what the database has now in the files. False if a reader is in the way.
    fn erase_old_bytes(&mut self) -> Result<bool, LogError> {
        // The journal is not needed once the database's own file has all of it.
        let is_emptied = self.follower.index().empty_wal()?;
        if is_emptied {
            self.journal.erase_all()?;
            self.erased_to = self.mark.position;
        }
        Ok(is_emptied)
    }

    /// Makes a batch durable in the journal.
    fn write(&mut self, batch: &Batch, now_ms: u64) -> Result<(), LogError> {
        let head = Head { first: self.mark.position + 1, prunings: self.prunings, at_ms: now_ms };
        self.bytes.clear();
        written::write(head, batch, &mut self.bytes);
        let (group, addresses) = &mut self.piece;
        written::for_each_piece(&self.bytes, group, |piece| self.journal.push(piece, addresses))?;
        self.journal.sync(now_ms)
    }
}

impl Log for Sqlite {
    fn epoch(&self) -> u32 {
        self.mark.epoch
    }

    fn append(&mut self, batch: &Batch, now_ms: u64) -> Result<Range<Position>, LogError> {
        self.follower.keep_up()?;
        let first = self.mark.position + 1;
        if !batch.changes().is_empty() {
            let written = self.write(batch, now_ms);
            self.rescue(written)?;
            let records = batch.changes().iter().map(|change| change.records.len() as u64);
            self.mark.position += records.sum::<u64>();
        }
        self.rescue(self.files.check())?;
        self.watermark.raise(self.mark, now_ms)?;
        let end = self.journal.synced();
        self.recent.add(batch, first, now_ms, end, self.follower.index());
        self.follower.acknowledge(end);
        Ok(first..self.mark.position + 1)
    }

    fn page(
        &mut self,
        stream: &str,
        after: Option<&Entry>,
        limit: usize,
    ) -> Result<Vec<Entry>, LogError> {
        // Whatever the database gets after this question is among the recent records.
        let stored = match self.follower.index().names.may_have(stream) {
            true => records::stored_page(&self.reads, &self.file, stream, after, limit)?,
            false => records::Page::default(),
        };
        Ok(stored.with(&self.recent.of(stream), after, limit))
    }

    fn tail(&mut self, after: Position, limit: usize) -> Result<Vec<(Arc<str>, Entry)>, LogError> {
        self.follower.index().complete()?;
        records::tail(&self.reads, &self.file, after, limit)
    }

    fn open_streams(&mut self) -> Result<Vec<Arc<str>>, LogError> {
        self.follower.index().complete()?;
        let read = || {
            let sql = "SELECT name FROM stream WHERE open = 1 ORDER BY id";
            let mut statement = self.reads.prepare(sql)?;
            let names = statement.query_map([], |row| row.get::<_, Arc<str>>(0))?;
            names.collect::<rusqlite::Result<_>>()
        };
        read().map_err(fault("read", &self.file))
    }

    fn last_position(&self) -> Position {
        self.mark.position
    }

    fn prune(&mut self, last: Position, limit: usize) -> Result<usize, LogError> {
        let (removed, prunings, pruned_to) = self.change(|tables| {
            let removed = prune::prune(tables, last, limit)?;
            Ok((removed, tables.prunings, tables.pruned))
        })?;
        self.prunings = prunings;
        if removed > 0 {
            self.follower.pruned();
        }
        // The database had everything, and some of it is gone.
        self.recent = Recent::default();
        // That is once in a retention period. A quiet journal would keep the records for ever.
        if prunings > 0 && pruned_to > self.erased_to {
            self.erase_old_bytes()?;
        }
        Ok(removed)
    }

    fn check(&mut self) -> Result<(), LogError> {
        let checked = self.files.check().and_then(|()| self.journal.check());
        self.rescue(checked)?;
        self.follower.keep_up()
    }

    fn close(self) -> Result<(), LogError> {
        self.watermark.sync()?;
        drop((self.shared, self.reads));
        self.follower.close()
    }
}

/// Creates the data directory if it does not exist, and locks it.
fn take(dir: &Path) -> Result<Owner, LogError> {
    let made = DirBuilder::new().recursive(true).mode(0o700).create(dir);
    made.map_err(|error| LogError::from_io(error, "create", dir.into()))?;
    Owner::take(dir)
}

fn held(connection: &Connection) -> rusqlite::Result<Vec<String>> {
    let streams = "SELECT substr(key, 6) FROM meta WHERE key LIKE 'held %'";
    connection.prepare(streams)?.query_map([], |row| row.get(0))?.collect()
}

/// SQLite's integers are signed. A larger number, such as the time of a broken clock, becomes the
/// largest one.
fn to_sql(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}

/// Numbers below 0 are never written. One from a damaged file becomes 0.
fn from_sql(number: i64) -> u64 {
    u64::try_from(number).unwrap_or(0)
}
