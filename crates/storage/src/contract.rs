//! The contract of a storage, and the names of its parts.

use std::{fmt, path::Path, sync::Arc};

use handfast_core::id::Cluster;
use handfast_events::NodeStore;
use handfast_log::{Documents, LogError, LogReader, NodeLog};

use crate::{Moved, Spread};

/// Everything that a node stores.
///
/// Opening a storage takes ownership of all its parts at once. It must either refuse a second
/// opening while the first owner may still write, or make every later write and
/// [`check`](Storage::check) of the first one fail.
pub trait Storage: Send + Sync {
    /// A path, or an address without secrets, for messages.
    fn location(&self) -> String;

    /// The cluster that it belongs to.
    fn cluster(&self) -> &Cluster;

    /// The directory of its files, if they are on this machine.
    fn directory(&self) -> Option<&Path> {
        None
    }

    /// Hands out a log. Its taker closes it. A log that is [made on
    /// demand](LogName::is_made_on_demand) is made now if it is not there.
    ///
    /// # Errors
    /// It was taken before, this storage does not have it, or it could not be made.
    fn take_log(&self, name: LogName) -> Result<Box<dyn NodeLog>, LogError>;

    /// The read side of a log, also after it was taken; `None` if this storage does not have the
    /// log, or has not made it yet. Does not block.
    fn reader(&self, name: LogName) -> Option<Arc<dyn LogReader>>;

    /// An event store; `None` if it was never made. Does not block.
    fn store(&self, name: StoreName) -> Option<Arc<dyn NodeStore>>;

    /// An event store, which is made if it is not there. A store that is never used costs nothing.
    ///
    /// # Errors
    /// It could not be made.
    fn make_store(&self, name: StoreName) -> Result<Arc<dyn NodeStore>, LogError>;

    /// Whether the key of a subject that is stored now can be destroyed for good. Does not block.
    fn can_destroy_subject_keys(&self) -> bool {
        true
    }

    /// A collection of documents. Does not block.
    fn documents(&self, collection: Collection) -> Arc<dyn Documents>;

    /// Checks that this is still the owner.
    ///
    /// # Errors
    /// It is not, or that is not known.
    fn check(&self) -> Result<(), LogError>;

    /// Whether new requests can be served now. Does not block.
    ///
    /// # Errors
    /// The storage does not answer, or another node may have taken it over. If that is certain,
    /// the error is [`LogError::Deposed`]; any other may pass.
    fn availability(&self) -> Result<(), LogError> {
        Ok(())
    }

    /// The owners' epochs, if nodes take this storage over from each other while the old owner may
    /// still run. Does not block.
    fn epochs(&self) -> Option<Arc<dyn Epochs>> {
        None
    }

    /// Who holds what, if transactions and keys are divided among nodes. Does not block.
    fn spread(&self) -> Option<Arc<dyn Spread>> {
        None
    }

    /// Makes every call that waits for an unavailable storage fail, now and from now on, so that a
    /// node can stop. Calls that the storage answers still succeed. Does not block.
    fn interrupt(&self) {}

    /// Records durably that the content has moved. Every later opening is refused with
    /// [`Moved::refusal`]. No node may be running on the storage.
    ///
    /// # Errors
    /// It is not known whether the mark was written; or this storage cannot be moved.
    fn mark_moved(&self, _moved: &Moved) -> Result<(), LogError> {
        Err(LogError::Unusable {
            location: self.location(),
            cause: "it cannot be marked as moved".into(),
            cure: "Take a backup instead.".into(),
        })
    }

    /// Closes the event stores and the logs that were not taken, and gives up the ownership. The
    /// taken logs must be closed before. Later writes fail. May be repeated.
    ///
    /// # Errors
    /// The next opening has more to do. Nothing that was acknowledged is lost.
    fn close(&self) -> Result<(), LogError>;
}

/// The owners that a storage has had. Each has an epoch: a rising number, which is also
/// [`Log::epoch`](handfast_log::Log::epoch) of its logs, and a random id. Copies of a storage count
/// on with the same numbers, but with other ids.
pub trait Epochs: Send + Sync {
    /// The number and the id of this owner's epoch. Does not block.
    fn current(&self) -> (u32, u64);

    /// Whether the storage has recorded this epoch, or was imported from a later one. It must also
    /// answer an owner that was deposed, or fail with [`LogError::Deposed`].
    ///
    /// # Errors
    /// That is not known.
    fn knows(&self, number: u32, id: u64) -> Result<bool, LogError>;

    /// How far this owner has come: a number that rises all the time, and only with acknowledged
    /// writes. Does not block.
    fn progress(&self) -> u64 {
        0
    }

    /// Whether the storage has all that the owner of an earlier, known epoch had written at this
    /// [progress](Epochs::progress). A backup that was taken before has not.
    ///
    /// # Errors
    /// That is not known.
    fn has_reached(&self, _number: u32, _progress: u64) -> Result<bool, LogError> {
        Ok(true)
    }
}

/// The logs of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum LogName {
    /// Transactions and sagas.
    Transactions,
    /// Locks.
    Locks,
    /// Idempotency keys.
    Keys,
    /// Consumer groups.
    Groups,
    /// The runs of flows.
    Flows,
}

/// The event stores of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum StoreName {
    /// The users' events.
    Events,
    /// The schemas of events.
    Schemas,
    /// The rules for the retention of events.
    Retention,
    /// The keys of subjects.
    Subjects,
}

/// The collections of documents of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Collection {
    /// Saga definitions.
    Sagas,
    /// Flow definitions.
    Flows,
    /// Snapshots of streams, each named by 64 hexadecimal digits.
    Snapshots,
    /// Single documents, such as [`Collection::PROJECTIONS`].
    State,
}

/// Any part of a storage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Part {
    /// A log.
    Log(LogName),
    /// An event store.
    Store(StoreName),
    /// A collection of documents.
    Documents(Collection),
}

impl LogName {
    /// All of them.
    pub const ALL: [Self; 5] =
        [Self::Transactions, Self::Locks, Self::Keys, Self::Groups, Self::Flows];

    /// Whether a storage has this log only once it was [taken](Storage::take_log), so that it costs
    /// nothing where it is never used.
    pub fn is_made_on_demand(self) -> bool {
        self == Self::Flows
    }
}

impl StoreName {
    /// All of them.
    pub const ALL: [Self; 4] = [Self::Events, Self::Schemas, Self::Retention, Self::Subjects];
}

impl Collection {
    /// All of them.
    pub const ALL: [Self; 4] = [Self::Sagas, Self::Flows, Self::Snapshots, Self::State];
    /// The document with the reports of projections.
    pub const PROJECTIONS: &str = "projections";
    /// The document with the clock by which events are retained.
    pub const RETENTION_CLOCK: &str = "retention-clock";
    /// The document with what subscriptions know and their brokers do not. Changes are synced.
    pub const SUBSCRIPTIONS: &str = "subscriptions";
    /// The document with the leases of names for sessions. Changes are synced.
    pub const SESSION_LEASES: &str = "session-leases";
    /// The document with the record of the last [restore](crate::Restored).
    pub const RESTORED: &str = "restored";
    /// The document with the last loss after which an operator let the node resume.
    pub const RESUMED: &str = "resumed";
    /// The document with the console's logins that were ended. Changes are synced.
    pub const ENDED_LOGINS: &str = "ended-logins";

    /// Whether it holds definitions. Only these must be durable on return. Their names end with
    /// `.json`.
    pub fn has_definitions(self) -> bool {
        matches!(self, Self::Sagas | Self::Flows)
    }
}

impl Part {
    /// All of them.
    pub fn all() -> impl Iterator<Item = Self> {
        let (logs, stores) = (LogName::ALL.map(Self::Log), StoreName::ALL.map(Self::Store));
        logs.into_iter().chain(stores).chain(Collection::ALL.map(Self::Documents))
    }

    /// Its name in messages and in stored formats, so it never changes.
    pub fn name(self) -> &'static str {
        match self {
            Self::Log(LogName::Transactions) => "transactions",
            Self::Log(LogName::Locks) => "locks",
            Self::Log(LogName::Keys) => "keys",
            Self::Log(LogName::Groups) => "groups",
            Self::Log(LogName::Flows) => "flow-runs",
            Self::Store(StoreName::Events) => "events",
            Self::Store(StoreName::Schemas) => "schemas",
            Self::Store(StoreName::Retention) => "retention",
            Self::Store(StoreName::Subjects) => "subjects",
            Self::Documents(Collection::Sagas) => "sagas",
            Self::Documents(Collection::Flows) => "flows",
            Self::Documents(Collection::Snapshots) => "snapshots",
            Self::Documents(Collection::State) => "state",
        }
    }
}

impl fmt::Display for Part {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Why a storage was not opened.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub struct OpenError {
    /// The part that could not be opened.
    pub part: Part,
    /// Why.
    pub error: LogError,
}

impl OpenError {
    /// Converts an error of this part.
    pub fn of(part: Part) -> impl FnOnce(LogError) -> Self {
        move |error| Self { part, error }
    }
}

/// Checks a name against the rule of [`Documents`].
///
/// # Errors
/// It breaks the rule.
pub fn check_document_name(name: &str, location: impl FnOnce() -> String) -> Result<(), LogError> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-:@".contains(&byte);
    if (1..=200).contains(&name.len()) && name.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(LogError::Unusable {
        location: location(),
        cause: format!("{name:?} cannot be the name of a document"),
        cure: "Use 1 to 200 ASCII letters, digits and `. _ - : @`.".into(),
    })
}
