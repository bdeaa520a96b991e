//! The contract of the tables: they store and find rows, and know no rule of the store.

use std::ops::{Range, RangeInclusive};

use handfast_log::{LogError, transfer::Export};

use crate::{
    query::Filter,
    store::{Event, Position, Stream, Version},
};

/// How many bytes of [`EventRow::content`] stay when an event is erased.
pub const ERASED_CONTENT_BYTES: usize = 4;

/// The tables of one event store, as one owner sees them.
///
/// | table | row | key | also found by |
/// |---|---|---|---|
/// | head | [`Head`] | there is one | |
/// | events | [`EventRow`] | position | stream and version; id hash; type; tag; time |
/// | streams | [`StreamRow`] | name, ordered by bytes | `erased < state.first` |
/// | tokens | a lock's name and a number | name | |
/// | branches | [`BranchRow`] | name | `is_prepared` |
///
/// Rows are never deleted. Names are UTF-8 without control characters, at most 256 bytes long, and
/// are compared by their bytes. Tokens and id hashes use all 64 bits, and are never ordered by the
/// tables. Other numbers that are stored are below 2⁶³, except for times that a caller made up.
///
/// All calls block. [`Tables::write`] is called by one thread at a time, and the other methods
/// from any thread, also during a write. Every read sees all writes that have returned, and of a
/// running write everything or nothing. **Every call, reads included, fails with
/// [`LogError::Deposed`] once another owner has taken over.** Any other error of a read fails only
/// the requests that needed it.
pub trait Tables: Send + Sync + 'static {
    /// The name of the tables in messages: a path, or an address without secrets.
    fn location(&self) -> String;

    /// What a new owner keeps in memory. Tables that were never written return the default.
    ///
    /// # Errors
    /// The store does not open.
    fn start(&self) -> Result<Start, LogError>;

    /// The rows with these keys, in any order. Keys without a row are left out. This should be one
    /// round trip; the four lists need not come from one snapshot.
    ///
    /// # Errors
    /// The commands that needed the rows are refused.
    fn load(&self, keys: &Keys) -> Result<Loaded, LogError>;

    /// Applies all changes or none, only if this is still the owner, and returns when they are
    /// durable. Changes that are [empty](Changes::is_empty) must confirm the ownership too.
    ///
    /// # Errors
    /// The outcome is unknown, and the store ends. So retry inside this call while that can help.
    fn write(&self, changes: &Changes) -> Result<(), LogError>;

    /// The events in a range of positions that are not erased and pass a filter: their stream
    /// begins with [`Filter::prefix`], and [`Query::finds`](crate::query::Query::finds) them.
    ///
    /// The page may end early to bound the work, even without a row, as [`EventPage::looked`] says.
    /// Events that are cut but not yet erased are returned; the store hides them.
    ///
    /// # Errors
    /// The read fails.
    fn events(&self, scan: &EventScan<'_>) -> Result<EventPage, LogError>;

    /// The events of a stream in a range of versions that are not erased, ordered by version, the
    /// highest first if `is_down`. The range is not empty. The result is empty only if there is no
    /// such event.
    ///
    /// # Errors
    /// The read fails.
    fn stream_events(
        &self,
        stream: &str,
        versions: RangeInclusive<Version>,
        is_down: bool,
        size: PageSize,
    ) -> Result<Vec<EventRow>, LogError>;

    /// The first `limit` streams whose names begin with `prefix` and are greater than `after`,
    /// ordered by name, whatever their state is. Fewer only if there are no more. `prefix` and
    /// `after` have no NUL.
    ///
    /// # Errors
    /// The read fails.
    fn streams(&self, prefix: &str, after: &str, limit: usize) -> Result<Vec<StreamRow>, LogError>;

    /// The highest position in a range whose row, erased or not, has a time below `at_ms`, which
    /// may be any number. In the range, such rows come before all others and their times never
    /// fall. So a binary search finds it, and so does `ORDER BY at_ms DESC, position DESC`.
    ///
    /// # Errors
    /// The read fails.
    fn last_before(
        &self,
        at_ms: u64,
        positions: RangeInclusive<Position>,
    ) -> Result<Option<Position>, LogError>;

    /// All rows but the head as they are **when this call returns**, whatever is written while they
    /// are read: events by position, then streams, tokens and branches, each by name. No write runs
    /// during this call, so it should only fix the snapshot, and fetch the rows later, in pages.
    ///
    /// # Errors
    /// The export fails.
    fn snapshot(&self) -> Result<Box<dyn Export<Row>>, LogError>;

    /// About how much space the tables take, in bytes; 0 if that cannot be told now.
    fn bytes(&self) -> u64;

    /// Gives up what this owner holds. It is called once, after the last write.
    ///
    /// # Errors
    /// Nothing that was written is lost.
    fn close(&self) -> Result<(), LogError> {
        Ok(())
    }
}

/// The state of the whole store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Head {
    /// The last position.
    pub position: Position,
    /// The time of the last position.
    pub at_ms: u64,
    /// Where the clock was set back, and to which time. An operator does that, so there are few.
    pub clock_resets: Vec<(Position, u64)>,
    /// Whether an import has begun and not finished. Such tables do not open.
    pub is_importing: bool,
}

/// An event, or what remains of it. A position that was used up without an event looks erased.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventRow {
    /// The key. Positions may have gaps after a loss.
    pub position: Position,
    /// Its version in its stream.
    pub version: Version,
    /// When it was appended, in milliseconds since 1970.
    pub at_ms: u64,
    /// The hash of its id, if it has or had one. Several rows can have the same.
    pub id_hash: Option<u64>,
    /// Hashes of its content: at most 20 bytes, and none without an id.
    pub content: Vec<u8>,
    /// The event; `None` if it is erased. Its tags keep their order and their repetitions.
    pub event: Option<Event>,
}

/// The part of an [`EventRow`] that tells whether an append is repeated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdRow {
    /// As in [`EventRow`].
    pub id_hash: u64,
    /// As in [`EventRow`].
    pub position: Position,
    /// As in [`EventRow`].
    pub version: Version,
    /// As in [`EventRow`].
    pub content: Vec<u8>,
    /// The event's id; `None` if it is erased.
    pub id: Option<String>,
}

/// A stream that has had events.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamRow {
    /// The key.
    pub name: String,
    /// Its state.
    pub state: Stream,
    /// Events before this version are erased. Those from here to `state.first` are cut, and wait.
    pub erased: Version,
}

/// A branch that is prepared or has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BranchRow {
    /// The key.
    pub name: String,
    /// Whether it has not ended.
    pub is_prepared: bool,
    /// Bytes that only the store reads: up to 9 MiB while it is prepared, and few afterwards.
    pub state: Vec<u8>,
}

/// A row of a [snapshot](Tables::snapshot).
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "most rows are events, and they pass one by one")]
pub enum Row {
    /// An event, erased or not.
    Event(EventRow),
    /// A stream.
    Stream(StreamRow),
    /// A lock, and its newest token.
    Token(String, u64),
    /// A branch.
    Branch(BranchRow),
}

/// The result of [`Tables::start`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Start {
    /// The head that was written last; `None` if none was.
    pub head: Option<Head>,
    /// The names of all branches with `is_prepared`, in any order.
    pub prepared: Vec<String>,
    /// All streams with `erased < state.first`, in any order.
    pub erasing: Vec<StreamRow>,
}

/// The keys for [`Tables::load`]. None is there twice.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Keys {
    /// Names of streams.
    pub streams: Vec<String>,
    /// Values of [`EventRow::id_hash`].
    pub id_hashes: Vec<u64>,
    /// Names of locks.
    pub locks: Vec<String>,
    /// Names of branches.
    pub branches: Vec<String>,
}

/// The result of [`Tables::load`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Loaded {
    /// The streams.
    pub streams: Vec<StreamRow>,
    /// Every event with one of the hashes, erased or not.
    pub ids: Vec<IdRow>,
    /// The locks, with their tokens.
    pub tokens: Vec<(String, u64)>,
    /// The branches.
    pub branches: Vec<BranchRow>,
}

/// One atomic write. It touches no row twice, so its parts can be applied in any order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Changes {
    /// Replaces the head. It is there whenever anything else is.
    pub head: Option<Head>,
    /// New rows, in order, above all positions that are there. Some may be erased already.
    pub events: Vec<EventRow>,
    /// Rows to insert or replace.
    pub streams: Vec<StreamRow>,
    /// Rows to insert or replace, also by a lower token.
    pub tokens: Vec<(String, u64)>,
    /// Rows to insert or replace.
    pub branches: Vec<BranchRow>,
    /// Streams, with versions whose events are to be erased: [`EventRow::event`] becomes `None`,
    /// the stream's name included, and [`EventRow::content`] keeps its first
    /// [`ERASED_CONTENT_BYTES`]. The other fields stay. At most 1,000 events in all.
    pub erase: Vec<(String, Range<Version>)>,
}

impl Changes {
    /// Whether the write only confirms the ownership.
    pub fn is_empty(&self) -> bool {
        self.head.is_none()
    }
}

/// The limits of a page of events. Both are at least 1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PageSize {
    /// Most rows; at most 1,000.
    pub rows: usize,
    /// The page ends with the row that brings it to this many bytes of data, metadata and sealed
    /// bytes, or earlier. So the first row always fits.
    pub bytes: usize,
}

/// The request of [`Tables::events`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EventScan<'a> {
    /// Where to look. It is not empty, and ends at or before the last acknowledged position.
    pub positions: RangeInclusive<Position>,
    /// Whether to begin with the highest position.
    pub is_down: bool,
    /// Which events. Its texts have no NUL.
    pub filter: &'a Filter,
    /// How many.
    pub size: PageSize,
    /// If false, data, metadata and sealed bytes may be left empty.
    pub needs_data: bool,
}

/// The result of [`Tables::events`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EventPage {
    /// In the order of the scan: all events that pass, from its beginning to `looked`.
    pub rows: Vec<EventRow>,
    /// The last position that was looked at, which is in the range: that of the last row if the
    /// page is full, and the far end of the range if nothing more passes.
    pub looked: Position,
}
