//! The log: one order of records in many streams. Appends are atomic, and durable on return.

use std::{
    any::Any,
    io,
    ops::Range,
    path::{Path, PathBuf},
    sync::Arc,
};

use handfast_core::machine::Summary;

use crate::lanes::Lanes;

/// A record's position in the whole log: from 1, rising by one, never reused. If several nodes
/// write the log, positions have gaps, and a lower one may become visible after a higher one.
pub type Position = u64;

/// For each stream, its first page, or [`LogError::DamagedStream`].
pub type FirstPages = Vec<Result<Vec<Entry>, LogError>>;

/// An engine that stores records.
///
/// Every method blocks until it is done. After an error it is not known what the call has done. The
/// log must be dropped and opened again, which shows what it holds. The partition of
/// `handfast-runtime` enforces that for its own log.
///
/// A log has one owner: the process that opened it last. An engine must either refuse a second
/// opening while the first owner may still write, or make every later append and check of the first
/// one fail.
///
/// Each *must* below has its check in [`conformance`](crate::conformance).
pub trait Log {
    /// How often the log was opened. It must be higher at each opening, so that names made from it
    /// differ between owners.
    fn epoch(&self) -> u32;

    /// Adds a batch and returns the positions of its records: consecutive, in the batch's order,
    /// and above all earlier ones. The batch must be durable on return, all of it or nothing. The
    /// index of open streams must change with it.
    ///
    /// # Errors
    /// It is not known whether the batch is in the log. Only opening the log again shows that.
    fn append(&mut self, batch: &Batch, now_ms: u64) -> Result<Range<Position>, LogError>;

    /// A page of a stream: at most `limit` records, in order, after the record `after`. Without
    /// `after` it begins with the last snapshot. A page with fewer than `limit` records is the last
    /// one. It is empty if there is no such stream.
    ///
    /// # Errors
    /// The records could not be read, or one is missing. A part of them is never returned as if it
    /// were all.
    fn page(
        &mut self,
        stream: &str,
        after: Option<&Entry>,
        limit: usize,
    ) -> Result<Vec<Entry>, LogError>;

    /// The first page of each of these streams, in their order. An engine on a network reads them
    /// in one round trip.
    ///
    /// # Errors
    /// As for [`Log::page`]. But a damaged stream has its error in its place, and fails no other.
    fn first_pages(&mut self, streams: &[Arc<str>], limit: usize) -> Result<FirstPages, LogError> {
        let pages = streams.iter().map(|stream| match self.page(stream, None, limit) {
            Err(error) if !matches!(error, LogError::DamagedStream { .. }) => Err(error),
            page => Ok(page),
        });
        pages.collect()
    }

    /// Names the streams that will be read next, in place of those named before. An engine on a
    /// network reads them together, and in a round trip that it makes anyway if it can. This must
    /// never change the result of a read.
    fn read_ahead(&mut self, _streams: Vec<Arc<str>>) {}

    /// Whether reading this stream now takes a round trip that [`Log::read_ahead`] may save.
    fn needs_round_trip(&self, _stream: &str) -> bool {
        false
    }

    /// A stream's records from its last snapshot on: all pages at once.
    ///
    /// # Errors
    /// As for [`Log::page`].
    fn read(&mut self, stream: &str) -> Result<Vec<Entry>, LogError> {
        self.page(stream, None, usize::MAX)
    }

    /// The records of all streams after a position, in the order of the log, at most `limit`, each
    /// with its stream. Records that were pruned, or are older than a snapshot, are left out.
    ///
    /// # Errors
    /// They could not be read; the error names the first position that is damaged.
    fn tail(&mut self, after: Position, limit: usize) -> Result<Vec<(Arc<str>, Entry)>, LogError>;

    /// The streams to load at the start: those that were open after their last change, in an order
    /// that is always the same.
    ///
    /// # Errors
    /// They could not be read.
    fn open_streams(&mut self) -> Result<Vec<Arc<str>>, LogError>;

    /// The position of the last record that was ever appended, pruned or not; 0 if none was.
    fn last_position(&self) -> Position;

    /// Removes streams that are neither open nor kept, and have their last record at or before
    /// `last`: the oldest first, and at most `limit`. Returns how many. A removed position must
    /// never be used again.
    ///
    /// # Errors
    /// As for [`Log::append`].
    fn prune(&mut self, last: Position, limit: usize) -> Result<usize, LogError>;

    /// Checks that acknowledged records are still in place, and that this is still the owner. Each
    /// append checks it, too.
    ///
    /// # Errors
    /// The check failed, or its result is not known. The owner must stop.
    fn check(&mut self) -> Result<(), LogError>;

    /// Proves that this was still the owner at some moment during the call. A turn that appends
    /// nothing calls it before it answers from memory, as another owner may have changed the log.
    /// An engine that refuses a second opening has nothing to do.
    ///
    /// # Errors
    /// As for [`Log::check`].
    fn confirm(&mut self) -> Result<(), LogError> {
        Ok(())
    }

    /// The ordered queues, if several nodes write the log. A single writer keeps them in memory.
    fn lanes(&mut self) -> Option<&mut dyn Lanes> {
        None
    }

    /// Leaves less work for the next opening. A log that is only dropped loses nothing that was
    /// acknowledged.
    ///
    /// # Errors
    /// The next opening has more to do; nothing is lost.
    fn close(self) -> Result<(), LogError>
    where
        Self: Sized;
}

/// Changes that become durable together.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    changes: Vec<Change>,
}

impl Batch {
    /// Adds a change. A batch may contain each stream only once.
    ///
    /// # Panics
    /// If the change has no record: a stream cannot change without one.
    pub fn push(&mut self, change: Change) {
        assert!(!change.records.is_empty(), "a stream changes only by a record");
        self.changes.push(change);
    }

    /// The changes, in order.
    pub fn changes(&self) -> &[Change] {
        &self.changes
    }
}

/// The new records of one stream, and its state after them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    /// The stream.
    pub stream: Arc<str>,
    /// JSON texts, at least one, in order.
    pub records: Vec<String>,
    /// Whether the last of the records rebuilds the machine from nothing. Earlier records of the
    /// stream are then never read again, and may be removed.
    pub snapshot: bool,
    /// Whether the machine has work left after these records, and so is loaded at the start.
    pub open: bool,
    /// Whether the stream is never pruned, though it need not be loaded.
    pub kept: bool,
    /// Shown in lists after these records.
    pub summary: Summary,
}

/// One record, as it was read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Its place in the whole log.
    pub position: Position,
    /// Its place in its stream, from 1.
    pub version: u64,
    /// When its batch was appended, in milliseconds since 1970, by the node's clock.
    pub at_ms: u64,
    /// The record, as JSON.
    pub body: String,
}

/// An error of a log. It says what went wrong, in which file, and what to do.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LogError {
    /// Another process uses the data directory.
    #[error(
        "the data directory {} is in use by {owner}: stop that process, or give this one a \
         directory of its own", .dir.display()
    )]
    Owned {
        /// The data directory.
        dir: PathBuf,
        /// The process, by pid.
        owner: String,
    },
    /// A newer program wrote this log.
    #[error(
        "{} has format version {found}, this program knows versions up to {known}: start the newer \
         program again; this one has changed nothing", .file.display()
    )]
    Newer {
        /// The file.
        file: PathBuf,
        /// Its version.
        found: u32,
        /// The newest version known here.
        known: u32,
    },
    /// The log belongs to a cluster of another name.
    #[error(
        "the log in {} belongs to cluster `{found}`, the settings say `{given}`: correct the \
         setting, or give this cluster a data directory of its own", .dir.display()
    )]
    OtherCluster {
        /// The data directory.
        dir: PathBuf,
        /// The cluster in the log.
        found: String,
        /// The cluster in the settings.
        given: String,
    },
    /// The loss of the whole log is accepted, but the name of its cluster is not known.
    #[error(
        "{} has the file `accept-loss`, but no log that tells the cluster's name: set `cluster` to \
         the name that the lost log had", .dir.display()
    )]
    Nameless {
        /// The data directory.
        dir: PathBuf,
    },
    /// Synced records are missing.
    #[error(
        "the log in {} has lost its end: it holds records up to position {found} and starts up to \
         {found_epoch}, but position {synced} and start {synced_epoch} were synced. Decisions may \
         be missing, so nothing was started or changed. Copy the directory away, then restore \
         the missing files. Only if they are gone for good: do as \"A lost log\" in \
         docs/how-to/recover.md says", .dir.display()
    )]
    Lost {
        /// The data directory.
        dir: PathBuf,
        /// The last position in the log.
        found: Position,
        /// The last position that was synced.
        synced: Position,
        /// The number of starts in the log.
        found_epoch: u32,
        /// The number of starts that were synced.
        synced_epoch: u32,
    },
    /// A file was removed or replaced while this process had it open.
    #[error(
        "{} was removed or replaced while it was in use. What was acknowledged before is true, but \
         is on no disk once this process has ended{}", .file.display(), rescued(.saved.as_deref())
    )]
    Gone {
        /// The file.
        file: PathBuf,
        /// The file with the saved content of the log, if saving succeeded.
        saved: Option<PathBuf>,
    },
    /// A file does not hold what was written to it.
    #[error(
        "{} is damaged: {what}. Copy the data directory away, and look for faults of the disk. \
         Then do as \"The node does not start\" in docs/how-to/runbook.md says for this path",
        .file.display()
    )]
    Damaged {
        /// The file.
        file: PathBuf,
        /// What is wrong in it.
        what: String,
    },
    /// Records of one stream are not what was written. The rest of the log can be used.
    #[error(
        "{} is damaged: {what}. The rest of it can be used; look for faults of the disk",
        .file.display()
    )]
    DamagedStream {
        /// The file.
        file: PathBuf,
        /// Which stream, and what is wrong with it.
        what: String,
    },
    /// No room is left.
    #[error(
        "no room to write {}: free disk space and restart. Nothing acknowledged is lost, and \
         nothing was acknowledged that is not on disk", .file.display()
    )]
    Full {
        /// The file.
        file: PathBuf,
    },
    /// Writing is not allowed.
    #[error(
        "{} cannot be written: its file system or its permissions are read-only. The user of this \
         process must own the data directory", .file.display()
    )]
    ReadOnly {
        /// The file.
        file: PathBuf,
    },
    /// An operation of the operating system or the engine failed.
    #[error("failed to {doing} {}: {cause}", .file.display())]
    Io {
        /// The operation, such as `append to`.
        doing: &'static str,
        /// The file.
        file: PathBuf,
        /// The error of the system or the engine.
        cause: Box<dyn std::error::Error + Send + Sync>,
    },
    /// A record cannot be written as JSON.
    #[error("a record of stream `{stream}` cannot be written as JSON: {cause}; this is a defect")]
    Unwritable {
        /// The stream of the record.
        stream: Arc<str>,
        /// Why.
        cause: serde_json::Error,
    },
    /// Another owner has opened the storage. This one can never write again.
    #[error("another node has taken over {location}")]
    Deposed {
        /// The storage: a path, or an address without secrets.
        location: String,
    },
    /// The storage does not answer.
    #[error("{location} is not available: {cause}")]
    Unavailable {
        /// The storage: a path, or an address without secrets.
        location: String,
        /// Why.
        cause: String,
    },
    /// The storage cannot be used as it is. Nothing was changed.
    #[error("{location} cannot be used: {cause}. {cure}")]
    Unusable {
        /// The storage or its part: a path, or an address without secrets.
        location: String,
        /// What is wrong with it.
        cause: String,
        /// What to do, as a sentence.
        cure: String,
    },
    /// A thread or task of the node panicked, so its state in memory cannot be trusted.
    #[error("{place} panicked: {message}. This is a defect; the next start reads the true state")]
    Panicked {
        /// The thread or task.
        place: &'static str,
        /// The panic's message.
        message: String,
    },
    /// An earlier call failed.
    #[error(
        "the log failed earlier, and its state is unknown: stop the process, fix the cause of the \
         first error, and start again"
    )]
    Broken,
}

fn rescued(saved: Option<&Path>) -> String {
    match saved {
        Some(saved) => format!(
            ": all of it was saved in {}. Put the data directory back as it was, with that file as \
             its `log.db` and no `log.db-wal` beside it, and start again",
            saved.display()
        ),
        None => ", and could not be saved. Restore the data directory; see \"A lost log\" in \
                 docs/how-to/recover.md"
            .into(),
    }
}

impl LogError {
    /// The error for a panic that was caught in `place`.
    pub fn panicked(place: &'static str, payload: &(dyn Any + Send)) -> Self {
        let text = payload.downcast_ref::<String>().map(String::as_str);
        let message = text.or_else(|| payload.downcast_ref::<&str>().copied());
        Self::Panicked { place, message: message.unwrap_or("no message").into() }
    }

    /// What the operating system's error means for a log's file.
    pub(crate) fn from_io(error: io::Error, doing: &'static str, file: PathBuf) -> Self {
        match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => Self::Full { file },
            io::ErrorKind::PermissionDenied | io::ErrorKind::ReadOnlyFilesystem => {
                Self::ReadOnly { file }
            }
            _ => Self::Io { doing, file, cause: error.into() },
        }
    }
}
