//! The contract: what every engine of the event store promises.

use std::{
    ops::ControlFlow,
    sync::{Arc, mpsc},
    time::Duration,
};

use handfast_log::LogError;

use crate::query::{Filter, Query};

/// An event's place in the order of all events: from 1, rising by one, never used again.
pub type Position = u64;
/// An event's place in its stream: from 1, rising by one, never used again.
pub type Version = u64;

/// A store of events.
///
/// Events are in streams, and in one order over all streams. An append gets its positions when it
/// is certain that it will be there, so a reader that has seen an event never misses one before it.
///
/// Each promise has its check in [`conformance`](crate::conformance).
pub trait Store: Send + Sync {
    /// Carries out a command. `done` is called once, from any thread and maybe before this returns,
    /// when the result is durable. It must not block.
    ///
    /// `at_ms` is the time of the events, in milliseconds since 1970. An event is never older than
    /// the one before it: if the clock goes back, that one's time is taken, until a
    /// [`Reset::Clock`].
    ///
    /// This call may read, and so block for a short time.
    fn submit(&self, command: Command, at_ms: u64, done: Done);

    /// Carries out a command and waits for its result. For one caller alone this is faster than
    /// [`Store::submit`].
    ///
    /// # Errors
    /// As [`Refusal`] says.
    fn carry_out(&self, command: Command, at_ms: u64) -> Result<Receipt, Refusal> {
        wait_for(|done| self.submit(command, at_ms, done))
    }

    /// Reads a stream from a version on, and returns what it is. `visit` gets at most `limit`
    /// events, and may stop earlier.
    ///
    /// # Errors
    /// [`ReadError::DamagedStream`] names what cannot be read. The events beside it can.
    fn read_stream(
        &self,
        stream: &str,
        from: From,
        limit: usize,
        visit: &mut Visit<'_>,
    ) -> Result<Stream, ReadError>;

    /// Reads the events of all streams after a position that pass the filter, in their order.
    /// Returns the position up to which it has looked, after which to go on. That may be before
    /// `limit` events are found, if few pass. It is `after` itself only at the end.
    ///
    /// # Errors
    /// [`ReadError::Damaged`] names what cannot be read. The events beside it can.
    fn read(
        &self,
        after: Position,
        filter: &Filter,
        limit: usize,
        visit: &mut Visit<'_>,
    ) -> Result<Position, ReadError>;

    /// The streams with a prefix, in the order of the bytes of their names, after a name. Those
    /// without events are left out.
    ///
    /// # Errors
    /// [`ReadError::DamagedState`] names a stream that cannot be listed. Those beside it can.
    fn streams(&self, prefix: &str, after: &str, limit: usize) -> Result<Streams, ReadError>;

    /// The last position before a time, in milliseconds since 1970.
    ///
    /// # Errors
    /// As for [`Store::read_stream`].
    fn position_before(&self, at_ms: u64) -> Result<Position, ReadError>;

    /// The last position that can be read.
    fn last_position(&self) -> Position;

    /// Waits until there is an event after a position, but no longer than so. Returns the last
    /// position.
    fn wait(&self, after: Position, at_most: Duration) -> Position;

    /// The branches that are prepared, with the time of their prepare. There are at most
    /// [`PREPARED_MAX`](crate::limits::PREPARED_MAX).
    ///
    /// # Errors
    /// The store has failed.
    fn prepared(&self) -> Result<Vec<(String, u64)>, LogError>;
}

/// Waits for the result that `done` gets.
pub(crate) fn wait_for(submit: impl FnOnce(Done)) -> Result<Receipt, Refusal> {
    let (sender, result) = mpsc::channel();
    submit(Box::new(move |result| drop(sender.send(result))));
    // Without an answer, the store has failed.
    result.recv().unwrap_or_else(|_| Err(Refusal::Unknown(Arc::new(LogError::Broken))))
}

/// Gets the result of a command.
pub type Done = Box<dyn FnOnce(Result<Receipt, Refusal>) + Send>;
/// Gets an event that was read. [`ControlFlow::Break`] ends the page after it.
pub type Visit<'a> = dyn FnMut(Recorded<'_>) -> ControlFlow<()> + 'a;

/// What a store does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Command {
    /// Appends at once.
    Append(Append),
    /// Checks an append and makes it durable, to be committed or rolled back later. Until then its
    /// checks stay true: what would change that is refused, with [`Found::Prepared`]. Preparing a
    /// branch again succeeds, unless it was rolled back.
    Prepare {
        /// The branch's name, which is never used for another append.
        branch: String,
        /// What it appends.
        append: Append,
    },
    /// Appends what a branch has prepared. Doing so again returns the same receipt.
    Commit {
        /// The branch.
        branch: String,
    },
    /// Forgets what a branch has prepared, and refuses to prepare it from now on.
    Rollback {
        /// The branch. The store need not know it.
        branch: String,
    },
    /// Lowers a number that otherwise only rises.
    Reset(Reset),
}

/// What an operator corrects after a wrong value got into the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reset {
    /// Sets the newest token of a lock.
    Fence {
        /// The lock's name.
        lock: String,
        /// The lowest token that passes from now on.
        token: u64,
    },
    /// Later events get their times from the time of this command on. Earlier ones keep theirs, but
    /// count as no newer in [`Store::position_before`]. It uses up one position.
    Clock,
}

impl Command {
    /// Its conditions.
    pub fn checks(&self) -> &[Check] {
        match self {
            Self::Append(append) | Self::Prepare { append, .. } => &append.checks,
            Self::Commit { .. } | Self::Rollback { .. } | Self::Reset(_) => &[],
        }
    }
}

/// Events for any streams, with conditions: all of it happens, or nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Append {
    /// What must be true.
    pub checks: Vec<Check>,
    /// The events. They get consecutive positions.
    pub events: Vec<Event>,
    /// What happens to streams after the events are there.
    pub changes: Vec<Change>,
}

/// An event to be appended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Event {
    /// The stream. It begins with its first event.
    pub stream: String,
    /// Makes the append idempotent: if its events are there already, it returns their receipt and
    /// checks nothing. Either all events of an append have one, or none.
    pub id: Option<String>,
    /// What has happened, such as `OrderPaid`.
    pub event_type: String,
    /// What it is about, such as `customer:7`.
    pub tags: Vec<String>,
    /// Any bytes.
    pub data: Vec<u8>,
    /// More bytes, about the event itself.
    pub metadata: Vec<u8>,
    /// The version of the schema that `data` was checked with; 0 if there was none.
    pub schema: u32,
    /// Encrypted bytes. They differ each time, so they do not count when an append is repeated.
    pub sealed: Vec<u8>,
    /// When it happened, as its writer says; may be empty. The store only keeps it, as metadata.
    pub time: String,
}

/// An event that was appended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Recorded<'a> {
    /// Its place in the order of all events.
    pub position: Position,
    /// Its place in its stream.
    pub version: Version,
    /// When it was appended, in milliseconds since 1970.
    pub at_ms: u64,
    /// As in [`Event`].
    pub stream: &'a str,
    /// As in [`Event`].
    pub id: Option<&'a str>,
    /// As in [`Event`].
    pub event_type: &'a str,
    /// As in [`Event`].
    pub tags: Vec<&'a str>,
    /// As in [`Event`].
    pub data: &'a [u8],
    /// As in [`Event`].
    pub metadata: &'a [u8],
    /// As in [`Event`].
    pub schema: u32,
    /// As in [`Event`].
    pub sealed: &'a [u8],
    /// As in [`Event`].
    pub time: &'a str,
}

/// A condition of an append.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Check {
    /// A stream is as expected. The append need not write to it.
    Stream {
        /// Its name.
        stream: String,
        /// How it must be.
        expect: Expect,
    },
    /// There is no event after a position that the query finds.
    Nothing {
        /// The query.
        query: Query,
        /// The last position that the caller has seen.
        after: Position,
    },
    /// No newer token of a lock has been here. This token is remembered with the append.
    Fence {
        /// The lock's name.
        lock: String,
        /// The caller's token.
        token: u64,
    },
}

/// How a stream must be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expect {
    /// Its last event has this version. 0 is the same as [`Expect::None`].
    Version(Version),
    /// It has no events.
    None,
    /// It has events.
    Exists,
    /// It may be in any state.
    Any,
}

/// A version and a position that no store reaches. A check with it always passes, and a prepared
/// branch keeps it as it keeps others. So it is a lock: of a stream as [`Expect::Version`], and of
/// what a query finds as the `after` of [`Check::Nothing`].
pub const LOCK: u64 = 1 << 63;

/// What happens to a stream besides getting events. The stream must have had some.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// It takes no events from now on.
    Close {
        /// The stream.
        stream: String,
    },
    /// Its events before a version are deleted, for every reader and from the disk. With
    /// [`Version::MAX`] all are; later events still get new versions.
    Cut {
        /// The stream.
        stream: String,
        /// The first version that stays: at most one more than the last, or [`Version::MAX`].
        before: Version,
    },
}

impl Change {
    /// The stream that is changed.
    pub fn stream(&self) -> &str {
        match self {
            Self::Close { stream } | Self::Cut { stream, .. } => stream,
        }
    }
}

/// The state of a stream.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Stream {
    /// The version of the first event that is there.
    pub first: Version,
    /// The version of the last event that was ever appended; 0 if none was.
    pub last: Version,
    /// Whether it takes no events.
    pub is_closed: bool,
}

impl Stream {
    /// Whether there are events.
    pub fn has_events(self) -> bool {
        self.last > 0 && self.first <= self.last
    }

    /// Whether it is as expected.
    pub fn is(self, expect: Expect) -> bool {
        match expect {
            Expect::Any | Expect::Version(LOCK) => true,
            Expect::Exists => self.has_events(),
            Expect::None | Expect::Version(0) => !self.has_events(),
            Expect::Version(version) => self.has_events() && self.last == version,
        }
    }
}

/// A page of streams.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Streams {
    /// Their names and states.
    pub streams: Vec<(String, Stream)>,
    /// The name after which to go on, if there may be more.
    pub next: Option<String>,
}

/// Where to begin in a stream, and in which direction to go.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum From {
    /// This version, then higher ones.
    Up(Version),
    /// This version, then lower ones. [`Version::MAX`] begins with the last event.
    Down(Version),
}

/// The result of a command that was carried out.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Receipt {
    /// The position of the first event; the others follow. 0 if there is none.
    pub first: Position,
    /// The version of each event in its stream.
    pub versions: Vec<Version>,
    /// Whether it was done before, and nothing was done now.
    pub is_repeated: bool,
}

/// Why a command was not carried out.
#[derive(Clone, Debug, thiserror::Error)]
pub enum Refusal {
    /// The command can never be carried out. Nothing has happened.
    #[error("{0}")]
    Invalid(crate::limits::Invalid),
    /// Checks failed: all of them are named. Nothing has happened.
    #[error("{} conditions are not met", .0.len())]
    Conflict(Vec<Conflict>),
    /// The branch has ended otherwise, or was never prepared. Nothing has happened.
    #[error("the branch is {0}")]
    Branch(BranchState),
    /// Too much waits or is prepared. Nothing has happened; try again later.
    #[error("the event store is busy: {0}; try again later")]
    Busy(&'static str),
    /// The store cannot write. Nothing has happened.
    #[error("nothing was appended: {0}")]
    Unwritten(Arc<LogError>),
    /// What the command depends on is damaged. Nothing has happened.
    #[error("nothing was appended: {0}")]
    Damaged(Arc<ReadError>),
    /// The store failed while it wrote. Whether the command was carried out shows when it is
    /// repeated after the next start.
    #[error("it is not known whether this was appended: {0}")]
    Unknown(Arc<LogError>),
}

/// A condition that is not met.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conflict {
    /// The part of the append that has the condition.
    pub part: Part,
    /// What is there instead.
    pub found: Found,
}

/// A part of an append, by its index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// One of its checks.
    Check(usize),
    /// One of its events.
    Event(usize),
    /// One of its changes.
    Change(usize),
}

/// What is there instead of what a condition needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// A stream that is not as expected, or is closed.
    Stream(Stream),
    /// An event that the query finds: the last one.
    Event(Position),
    /// A newer token of the lock.
    Token(u64),
    /// Another event with this id.
    Id(Position),
    /// A branch that is prepared. Try again when it has ended.
    Prepared(String),
}

/// How far a branch is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BranchState {
    /// It was never prepared.
    Unknown,
    /// It was committed.
    Committed,
    /// It was rolled back.
    RolledBack,
}

impl std::fmt::Display for BranchState {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Unknown => "not prepared",
            Self::Committed => "committed",
            Self::RolledBack => "rolled back",
        })
    }
}

/// Why events could not be read.
#[derive(Debug, thiserror::Error)]
pub enum ReadError {
    /// Events are not what was written. All others can be read.
    #[error(
        "events after position {after}{} are damaged. Put back a copy of the event store, or go on \
         after them; look for faults of the disk", next_text(*.next)
    )]
    Damaged {
        /// The last position before them.
        after: Position,
        /// The next position that can be read, if there is one.
        next: Option<Position>,
    },
    /// An event of a stream is not what was written. All others can be read.
    #[error(
        "version {version} of stream `{stream}` is damaged. Put back a copy of the event store, or \
         go on with the next version; look for faults of the disk"
    )]
    DamagedStream {
        /// The stream.
        stream: String,
        /// The version of the event.
        version: Version,
    },
    /// A record other than an event is not what was written.
    #[error(
        "the state of {kind} `{name}` is damaged. Put back a copy of the event store; look for \
         faults of the disk"
    )]
    DamagedState {
        /// `stream` for its last cut or close, `lock` for its token, or `branch`.
        kind: &'static str,
        /// Its name.
        name: String,
    },
    /// The files could not be read.
    #[error(transparent)]
    Log(#[from] LogError),
}

fn next_text(next: Option<Position>) -> String {
    next.map_or_else(String::new, |next| format!(" and before position {next}"))
}
