//! A data directory. No other code knows its layout.
//!
//! | in the directory | part |
//! |---|---|
//! | its own files | the log of transactions |
//! | `locks/`, `keys/`, `groups/` | other logs |
//! | `flow-runs/` | another one, once it was taken |
//! | `events/`, with `schemas/` and `retention/` | event stores |
//! | `has-events` | says that `events/` must be there |
//! | `parts/` | says which parts must be there, and how far each went (`roll.rs`) |
//! | `subjects/` | an event store; not in `events/`, whose copies must not have the keys |
//! | `sagas/`, `flows/`, `snapshots/` | a file for each document |
//! | `projections.json`, `restored.json`, `resumed.json`, `ended-logins.json` | single documents |
//! | `events/retention/clock` | another one |
//! | `restoring`, later `restored-from` | says that a restore is unfinished, or finished |
//! | `moved.json` | says where the content went |

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use handfast_core::id::Cluster;
use handfast_events::{Engine, NodeStore, Store as _, engine::Loss};
use handfast_log::{
    Documents, LogError, LogReader, NodeLog, Sqlite, SqliteOptions, fault::fault, files::private,
    sqlite::ACCEPT_LOSS,
};

use self::{definitions::Definitions, roll::Entry};
use crate::{
    Collection, LogName, Moved, OpenError, Part, Storage, StoreName,
    files::{Files, Layout},
    moved::check_not_moved,
    parts::Parts,
    target::check_finished,
};

mod copy;
mod definitions;
pub(crate) mod roll;

const TRANSACTIONS: Part = Part::Log(LogName::Transactions);
/// The file of [`Collection::RESTORED`].
const RESTORED: &str = "restored.json";
/// An empty file. It says that the node has an event store.
const HAS_EVENTS: &str = "has-events";
/// The documents of [`Collection::State`], in the order of their names, each with its file.
pub(crate) const STATE_FILES: &[(&str, &str)] = &[
    (Collection::ENDED_LOGINS, "ended-logins.json"),
    (Collection::PROJECTIONS, "projections.json"),
    (Collection::RESTORED, RESTORED),
    (Collection::RESUMED, "resumed.json"),
    (Collection::RETENTION_CLOCK, "events/retention/clock"),
    (Collection::SESSION_LEASES, "session-leases.json"),
    (Collection::SUBSCRIPTIONS, "subscriptions.json"),
];

pub use self::copy::{ACCEPT_COPY, accept_copy, awaits_operator};

/// A data directory that this process owns.
pub struct Directory {
    path: PathBuf,
    cluster: Cluster,
    parts: Parts,
    documents: BTreeMap<Collection, Arc<Files>>,
    /// Those that were opened.
    definitions: BTreeMap<Collection, Arc<Definitions>>,
}

/// The directory of a part within a data directory.
pub fn path_of(data_dir: &Path, part: Part) -> PathBuf {
    match part {
        Part::Log(LogName::Transactions) | Part::Documents(Collection::State) => data_dir.into(),
        Part::Log(LogName::Locks) => data_dir.join("locks"),
        Part::Log(LogName::Keys) => data_dir.join("keys"),
        Part::Log(LogName::Groups) => data_dir.join("groups"),
        Part::Log(LogName::Flows) => data_dir.join("flow-runs"),
        Part::Store(StoreName::Events) => data_dir.join("events"),
        Part::Store(StoreName::Schemas) => data_dir.join("events/schemas"),
        Part::Store(StoreName::Retention) => data_dir.join("events/retention"),
        Part::Store(StoreName::Subjects) => data_dir.join("subjects"),
        Part::Documents(Collection::Sagas) => data_dir.join("sagas"),
        Part::Documents(Collection::Flows) => data_dir.join("flows"),
        Part::Documents(Collection::Snapshots) => data_dir.join("snapshots"),
    }
}

/// Whether a data directory has this log. It is neither opened nor made.
pub fn has_log(data_dir: &Path, name: LogName) -> bool {
    path_of(data_dir, Part::Log(name)).join(handfast_log::sqlite::FILE).exists()
}

/// Opens a directory that holds one log and nothing else, as that of a shard does.
///
/// # Errors
/// Each says what to do.
pub fn open_log(dir: &Path) -> Result<Box<dyn NodeLog>, LogError> {
    Ok(Box::new(Sqlite::open(dir, SqliteOptions::default())?))
}

impl Directory {
    /// Opens the data directory of a node, or makes it. Without `cluster` it may belong to any, and
    /// a new one gets a random name.
    ///
    /// # Errors
    /// Names the part that could not be opened. Nothing stays open.
    pub fn open(path: &Path, cluster: Option<Cluster>) -> Result<Self, OpenError> {
        let all: Vec<Part> = Part::all().collect();
        inspect(path, &all)?;
        // First, because its lock is that of the whole directory, and it knows the cluster.
        let options = SqliteOptions { cluster, ..SqliteOptions::default() };
        let log = open_listed_log(path, TRANSACTIONS, options);
        let mut log = log.map_err(OpenError::of(TRANSACTIONS))?;
        let directory = Self::assemble(path, log.cluster().clone(), &all[1..])?;
        roll::tell_others(path, &mut log).map_err(OpenError::of(TRANSACTIONS))?;
        directory.parts.add_log(LogName::Transactions, Box::new(log));
        Ok(directory)
    }

    /// Opens only some parts, as a proxy needs only the keys.
    ///
    /// # Errors
    /// As for [`Directory::open`].
    pub fn open_parts(path: &Path, cluster: Cluster, parts: &[Part]) -> Result<Self, OpenError> {
        inspect(path, parts)?;
        Self::assemble(path, cluster, parts)
    }

    fn assemble(path: &Path, cluster: Cluster, parts: &[Part]) -> Result<Self, OpenError> {
        let documents = Collection::ALL.map(|one| (one, Arc::new(documents(path, one)))).into();
        let (open, definitions) = (Parts::new(path.display().to_string()), BTreeMap::new());
        let mut directory =
            Self { path: path.into(), cluster, parts: open, documents, definitions };
        for &part in parts {
            let opened = check_usable(path).and_then(|()| directory.open_part(part));
            opened.and_then(|()| check_usable(path)).map_err(OpenError::of(part))?;
        }
        if let Some(log) = parts.iter().find(|part| matches!(part, Part::Log(_))) {
            copy::settle(path).map_err(OpenError::of(*log))?;
        }
        Ok(directory)
    }

    fn open_part(&mut self, part: Part) -> Result<(), LogError> {
        let dir = path_of(&self.path, part);
        match part {
            Part::Log(name) => {
                if !name.is_made_on_demand() || dir.try_exists().map_err(fault("find", &dir))? {
                    self.parts.add_log(name, self.open_other_log(name)?);
                }
            }
            Part::Store(StoreName::Events) => {
                self.parts.make_store(StoreName::Events, || open_events(&self.path, &dir))?;
            }
            Part::Store(name) => {
                if dir.try_exists().map_err(fault("find", &dir))? {
                    self.parts.make_store(name, || open_store(&self.path, name))?;
                }
            }
            Part::Documents(collection) if collection.has_definitions() => {
                let files = Arc::clone(&self.documents[&collection]);
                let definitions = Definitions::open(&self.path, collection, files)?;
                self.definitions.insert(collection, Arc::new(definitions));
            }
            Part::Documents(_) => {}
        }
        Ok(())
    }

    fn open_other_log(&self, name: LogName) -> Result<Box<dyn NodeLog>, LogError> {
        let options = SqliteOptions { cluster: Some(self.cluster.clone()), pages_max: None };
        Ok(Box::new(open_listed_log(&self.path, Part::Log(name), options)?))
    }
}

/// Refuses a directory that must not be opened as it is.
fn inspect(path: &Path, parts: &[Part]) -> Result<(), OpenError> {
    let Some(&first) = parts.first() else { return Ok(()) };
    let original = check_usable(path).and_then(|()| copy::original(path));
    let original = original.map_err(OpenError::of(first))?;
    roll::check(path, parts)?;
    if let Some(original) = &original {
        copy::check(path, original, parts).map_err(OpenError::of(first))?;
    }
    if first == TRANSACTIONS {
        copy::spread_loss(path, original.is_some()).map_err(OpenError::of(first))?;
    }
    Ok(())
}

/// Opens or makes a log, and lists it in the roll.
fn open_listed_log(
    data_dir: &Path,
    part: Part,
    options: SqliteOptions,
) -> Result<Sqlite, LogError> {
    let entry = Entry { data_dir, part };
    let (witness, is_lost) = (entry.witness()?, entry.accepts_loss());
    let mut log = Sqlite::open(&path_of(data_dir, part), options)?;
    if is_lost {
        tracing::warn!(%part, "the loss of a log's end was accepted");
    }
    entry.enrol(&[])?;
    log.add_witness(witness);
    Ok(log)
}

impl Storage for Directory {
    fn directory(&self) -> Option<&Path> {
        Some(&self.path)
    }

    fn location(&self) -> String {
        self.path.display().to_string()
    }

    fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    fn take_log(&self, name: LogName) -> Result<Box<dyn NodeLog>, LogError> {
        self.parts.take_or_make_log(name, || {
            roll::check(&self.path, &[Part::Log(name)]).map_err(|refused| refused.error)?;
            self.open_other_log(name)
        })
    }

    fn reader(&self, name: LogName) -> Option<Arc<dyn LogReader>> {
        self.parts.reader(name)
    }

    fn store(&self, name: StoreName) -> Option<Arc<dyn NodeStore>> {
        self.parts.store(name)
    }

    fn make_store(&self, name: StoreName) -> Result<Arc<dyn NodeStore>, LogError> {
        self.parts.make_store(name, || {
            roll::check(&self.path, &[Part::Store(name)]).map_err(|refused| refused.error)?;
            open_store(&self.path, name)
        })
    }

    fn documents(&self, collection: Collection) -> Arc<dyn Documents> {
        match self.definitions.get(&collection) {
            Some(definitions) => Arc::clone(definitions) as _,
            None => Arc::clone(&self.documents[&collection]) as _,
        }
    }

    fn check(&self) -> Result<(), LogError> {
        // The locks keep others out. Each log and store checks its own files.
        self.parts.check()
    }

    fn mark_moved(&self, moved: &Moved) -> Result<(), LogError> {
        self.check().and_then(|()| moved.write(&self.path))
    }

    fn close(&self) -> Result<(), LogError> {
        self.definitions.values().for_each(|definitions| definitions.close());
        self.documents.values().for_each(|files| files.close());
        self.parts.close()
    }
}

/// Refuses a directory that is being restored, or was moved. An opening asks before it makes any
/// file, and again when it has its lock: a restore or a move may have come in between.
fn check_usable(path: &Path) -> Result<(), LogError> {
    check_finished(path).and_then(|()| check_not_moved(path))
}

/// The collection [`Collection::State`] of a directory that is not opened. It is only for reading.
pub fn state_documents(data_dir: &Path) -> Arc<dyn Documents> {
    let files = documents(data_dir, Collection::State);
    files.close();
    Arc::new(files)
}

pub(crate) fn documents(data_dir: &Path, collection: Collection) -> Files {
    let layout = match collection {
        Collection::Sagas | Collection::Flows => Layout::Durable { extension: "json" },
        Collection::Snapshots => Layout::Spread,
        Collection::State => Layout::Fixed(STATE_FILES),
    };
    Files::new(path_of(data_dir, Part::Documents(collection)), layout)
}

/// Opens the users' store in `dir`. It is made only if the data directory never had one: a new
/// store would use positions again, and readers would miss its first events.
fn open_events(data_dir: &Path, dir: &Path) -> Result<Arc<dyn NodeStore>, LogError> {
    let marker = data_dir.join(HAS_EVENTS);
    let is_marked = marker.try_exists().map_err(fault("find", &marker))?;
    if is_marked && !has_segments(dir) && !dir.join(ACCEPT_LOSS).exists() {
        let cause = format!(
            "the node had an event store there, and it is gone. Put back a copy. To begin without \
             events, make the directory with a file `{ACCEPT_LOSS}` in it"
        );
        return Err(LogError::Io { doing: "open", file: dir.into(), cause: cause.into() });
    }
    let store = open_store(data_dir, StoreName::Events)?;
    if !is_marked {
        let sync = || sync(data_dir);
        // The marker must not reach the disk before the directory.
        let made = sync().and_then(|()| private().append(true).create(true).open(&marker));
        made.and_then(|_| sync()).map_err(fault("write", &marker))?;
    }
    Ok(store)
}

/// Opens or makes a store, lists it in the roll, and logs a loss that it has accepted.
fn open_store(data_dir: &Path, name: StoreName) -> Result<Arc<dyn NodeStore>, LogError> {
    let entry = Entry { data_dir, part: Part::Store(name) };
    let dir = path_of(data_dir, entry.part);
    let engine = Engine::open_with(&dir, Some(entry.witness()?))?;
    entry.enrol(&[])?;
    if let Some(Loss { cause, last }) = engine.loss() {
        let (dir, next) = (dir.display(), engine.last_position() + 1);
        tracing::warn!(%dir, cause, last, next, "events may be lost; positions skip ahead");
    }
    Ok(Arc::new(engine))
}

/// Whether there is a journal. If the directory cannot be read, the engine says why.
fn has_segments(dir: &Path) -> bool {
    let Ok(files) = fs::read_dir(dir) else { return dir.exists() };
    files.flatten().any(|file| file.path().extension().is_some_and(|end| end == "segment"))
}

fn sync(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}
