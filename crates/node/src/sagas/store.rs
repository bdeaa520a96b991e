//! Stores the definitions of sagas: one document for each version.
//!
//! A version is written once and never changed, except in development. It exists once its document
//! is durable.
//!
//! A saga is deleted by one more document, its tombstone, which has its highest version. The
//! versions up to that one exist no more, even if a crash left their documents, and their numbers
//! are not used again: `order@1` in a run always means the same definition.
//!
//! A saga of which a run was ever restarted has an empty document that says so, and stays.

mod call_rules;
mod development;
mod version;
mod withdrawn;

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    path::Path,
    sync::{Arc, atomic::AtomicBool},
    time::Duration,
};

use handfast_core::id::Cluster;
use handfast_log::{Documents, LogError};
use handfast_saga::limits;
use handfast_storage::{Collection, Directory, Part, Storage as _};
use handfast_wire::{Saga, SagaLine};
use parking_lot::{Mutex, MutexGuard};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use tokio::{sync::Semaphore, time::timeout};

pub use self::version::StoredVersion;
use self::version::VersionDocument;

/// The maximum number of versions of all sagas together.
pub const VERSIONS_MAX: usize = 1_000;
/// The maximum length of a definition, as JSON.
pub const BYTES_MAX: usize = 256 * 1024;
/// The maximum length of all definitions together. They are also kept in memory.
const BYTES_OF_ALL_MAX: usize = 16 * 1024 * 1024;
/// The maximum number of parts of all schemas together. Each schema is compiled for its first run.
const PARTS_OF_ALL_MAX: usize = 250_000;
/// The maximum number of names that were ever deleted.
const TOMBSTONES_MAX: usize = 10_000;
/// The end of a tombstone's name. That of a version has digits there.
const TOMBSTONE: &str = ".deleted.json";
/// The end of the name of the document that marks a saga with restarts.
const RESTARTED: &str = ".restarted.json";
/// The maximum wait for a turn in [`Sagas::aside`].
const TURN: Duration = Duration::from_secs(5);

/// The versions of a saga.
type Versions = BTreeMap<u32, Arc<StoredVersion>>;

/// The document of a deleted saga.
#[derive(Serialize, Deserialize)]
struct Tombstone {
    highest_version: u32,
}

/// All stored sagas.
pub struct Sagas {
    documents: Arc<dyn Documents>,
    kept: Mutex<BTreeMap<String, Versions>>,
    /// The highest deleted version of each name.
    deleted: Mutex<BTreeMap<String, u32>>,
    /// The names of the sagas that have had a restart.
    restarted: Mutex<BTreeSet<String>>,
    rules: Mutex<call_rules::RulesDocument>,
    /// Locked while a document is written, so that others need not wait for the disk.
    adding: Mutex<()>,
    heavy: Arc<Semaphore>,
    /// Whether other content replaces a version.
    allows_replacing: AtomicBool,
}

/// Why [`Sagas::aside`] did not finish the work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NotDone {
    /// Other work took too long. This one has not begun.
    Busy,
    /// It panicked.
    Panicked,
}

/// Why a saga is not stored.
#[derive(Debug, thiserror::Error)]
pub enum NotKept {
    /// The version exists with other content, or was deleted.
    #[error("this version already exists with different content")]
    VersionTaken,
    /// There are too many definitions, or this one is too long.
    #[error("{0}")]
    TooMuch(String),
    /// It is not known whether the saga is stored.
    #[error("it was not written: {0}")]
    Io(#[from] io::Error),
}

impl Sagas {
    /// Reads the sagas of a data directory.
    ///
    /// # Errors
    /// As for [`Sagas::load`].
    pub fn open(data_dir: &Path) -> io::Result<Self> {
        // Documents do not record their cluster.
        let cluster = Cluster::new("any").expect("it is a name");
        let parts = [Part::Documents(Collection::Sagas)];
        let directory = Directory::open_parts(data_dir, cluster, &parts);
        Self::load(directory.map_err(io::Error::other)?.documents(Collection::Sagas))
    }

    /// Reads the stored sagas. Blocks.
    ///
    /// # Errors
    /// A document could not be read, or its content is wrong.
    pub fn load(documents: Arc<dyn Documents>) -> io::Result<Self> {
        let sagas = Self::unread(documents);
        sagas.read_all()?;
        Ok(sagas)
    }

    /// Has no saga before [`Sagas::read_again`].
    pub(super) fn unread(documents: Arc<dyn Documents>) -> Self {
        let (kept, deleted, restarted, rules, adding, allows_replacing) = Default::default();
        let heavy = Arc::new(Semaphore::new(1));
        Self { documents, kept, deleted, restarted, rules, adding, heavy, allows_replacing }
    }

    /// Reads what another node has stored and deleted. Blocks.
    pub(super) fn read_again(&self) -> io::Result<()> {
        let _adding = self.adding.lock();
        // That node may remove a document after it was listed. Its tombstone is there by then.
        self.read_all().or_else(|_| self.read_all())
    }

    /// Reads only the versions that it lacks, because none ever changes in a cluster.
    fn read_all(&self) -> io::Result<()> {
        let documents = &*self.documents;
        *self.rules.lock() = self.read_rules()?;
        let named = |kept: &Arc<StoredVersion>| (document_name(&kept.saga), Arc::clone(kept));
        let before: BTreeMap<_, _> =
            self.lock().values().flat_map(Versions::values).map(named).collect();
        let (mut kept, mut after) = (BTreeMap::<String, Versions>::new(), String::new());
        let (mut deleted, mut tombstones) = (self.deleted.lock().clone(), Vec::new());
        let mut withdrawals = BTreeSet::new();
        loop {
            let names = documents.names(&after, VERSIONS_MAX).map_err(io_error)?;
            // Other names are what an interrupted write of an earlier release has left.
            for name in
                names.iter().filter(|it| it.ends_with(".json") && *it != call_rules::DOCUMENT)
            {
                if let Some(saga) = name.strip_suffix(TOMBSTONE) {
                    tombstones.push(saga.to_owned());
                    continue;
                }
                if let Some(saga) = name.strip_suffix(RESTARTED) {
                    self.restarted.lock().insert(saga.to_owned());
                    continue;
                }
                if name.ends_with(withdrawn::SUFFIX) {
                    withdrawals.insert(name.clone());
                    continue;
                }
                let one = before.get(name).cloned().map_or_else(|| read(documents, name), Ok)?;
                let definition = &one.saga.definition;
                kept.entry(definition.name.clone()).or_default().insert(definition.version, one);
            }
            match names.into_iter().nth(VERSIONS_MAX - 1) {
                Some(last) => after = last,
                None => break,
            }
        }
        for saga in tombstones {
            // One that it knows may have risen, which matters only if there are versions.
            if kept.contains_key(&saga) || !deleted.contains_key(&saga) {
                let Tombstone { highest_version } =
                    parse(documents, &format!("{saga}{TOMBSTONE}"))?.0;
                deleted.insert(saga, highest_version);
            }
        }
        for (name, versions) in &mut kept {
            versions.retain(|version, _| Some(version) > deleted.get(name));
        }
        kept.retain(|_, versions| !versions.is_empty());
        *self.deleted.lock() = deleted;
        self.install(kept, &withdrawals);
        Ok(())
    }

    /// Runs work that may take long, depending on input from outside. It runs outside of the
    /// threads that serve requests, and one at a time, so that processors are left for other
    /// requests.
    ///
    /// # Errors
    /// The turn did not come in time, or the work panicked.
    pub async fn aside<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, NotDone> {
        let work = self.in_turn(work).await.ok_or(NotDone::Busy)?;
        tokio::task::spawn_blocking(work).await.map_err(|_| NotDone::Panicked)
    }

    /// Waits for the turn of long work; `None` if it does not come in time. The turn ends with the
    /// returned work, which continues even if nobody waits for it any more.
    pub(super) async fn in_turn<T, W: FnOnce() -> T>(
        &self,
        work: W,
    ) -> Option<impl FnOnce() -> T + use<T, W>> {
        let turn = timeout(TURN, Arc::clone(&self.heavy).acquire_owned()).await.ok()?.ok()?;
        Some(move || {
            let _turn = turn;
            work()
        })
    }

    /// Stores a version durably, and returns the stored one. Blocks. If the same content is already
    /// stored, that only changes its limits, and ends a withdrawal. `marked_route` is the prefix of
    /// the route whose responses are marked.
    ///
    /// # Errors
    /// The version is not stored. After [`NotKept::Io`], it may be.
    pub fn store(
        &self,
        mut saga: Saga,
        marked_route: Option<String>,
    ) -> Result<Arc<StoredVersion>, NotKept> {
        let _adding = self.adding.lock();
        let step_limits = limits::take(&mut saga.definition);
        let (name, version) = (saga.definition.name.clone(), saga.definition.version);
        let there = self.version(&name, Some(version));
        if let Some(same) = there
            .as_ref()
            .filter(|it| limits::is_same_version(&it.saga.definition, &saga.definition))
        {
            self.set_limits(&name, version, step_limits)?;
            self.end_withdrawal(same)?;
            return Ok(Arc::clone(same));
        }
        let was_deleted = self.highest_deleted(&name) >= Some(version);
        if (there.is_some() || was_deleted) && !self.allows_replacing() {
            return Err(NotKept::VersionTaken);
        }
        let document = document_name(&saga);
        let content = VersionDocument::new(saga, marked_route);
        let text = serde_json::to_string_pretty(&content).expect("text keys only");
        let saga = content.into_kept(text.len());
        self.check_room(&saga).map_err(NotKept::TooMuch)?;
        if was_deleted {
            self.forget_deletion(&name).map_err(io_error)?;
        }
        // First, so that no run of the version can begin without them.
        self.set_limits(&name, version, step_limits)?;
        self.documents.put(&document, text.as_bytes()).map_err(io_error)?;
        saga.set_withdrawn(there.is_some_and(|replaced| replaced.is_withdrawn()));
        self.lock().entry(name).or_default().insert(version, Arc::clone(&saga));
        self.end_withdrawal(&saga)?;
        Ok(saga)
    }

    /// Deletes all versions of a saga durably, and returns them; `None` if it has none. Blocks.
    ///
    /// # Errors
    /// It is not deleted. After [`NotKept::Io`], it may be.
    pub(super) fn delete(&self, name: &str) -> Result<Option<SagaLine>, NotKept> {
        let _adding = self.adding.lock();
        let versions = self.versions(name);
        let Some(last) = versions.last() else { return Ok(None) };
        if self.highest_deleted(name).is_none() && self.deleted.lock().len() >= TOMBSTONES_MAX {
            let why = format!("{TOMBSTONES_MAX} sagas were deleted, which is the limit");
            return Err(NotKept::TooMuch(why));
        }
        let highest_version = last.saga.definition.version;
        let text = serde_json::to_vec(&Tombstone { highest_version }).expect("text keys only");
        self.documents.put(&format!("{name}{TOMBSTONE}"), &text).map_err(io_error)?;
        self.deleted.lock().insert(name.into(), highest_version);
        self.lock().remove(name);
        for kept in &versions {
            if let Err(error) = self.remove_documents(kept) {
                tracing::warn!(%error, saga = name, "the document of a deleted version is left");
            }
        }
        Ok(line_of(&versions))
    }

    /// Stores durably that runs of a saga may have been restarted. Blocks.
    pub(super) fn mark_restarted(&self, name: &str) -> Result<(), NotKept> {
        let _adding = self.adding.lock();
        if !self.has_restarts(name) {
            self.documents.put(&format!("{name}{RESTARTED}"), b"{}").map_err(io_error)?;
            self.restarted.lock().insert(name.into());
        }
        Ok(())
    }

    pub(super) fn has_restarts(&self, name: &str) -> bool {
        self.restarted.lock().contains(name)
    }

    /// The highest version of a saga that was deleted.
    pub(super) fn highest_deleted(&self, name: &str) -> Option<u32> {
        self.deleted.lock().get(name).copied()
    }

    /// Checks whether a definition can be stored in addition to the others.
    fn check_room(&self, saga: &StoredVersion) -> Result<(), String> {
        if saga.bytes > BYTES_MAX {
            return Err(format!("it has {} bytes; the limit is {BYTES_MAX}", saga.bytes));
        }
        let (mut versions, mut bytes, mut parts) = (1, saga.bytes, saga.parts);
        let document = document_name(&saga.saga);
        let stays = |kept: &&Arc<StoredVersion>| document_name(&kept.saga) != document;
        for kept in self.lock().values().flat_map(BTreeMap::values).filter(stays) {
            versions += 1;
            bytes += kept.bytes;
            parts += kept.parts;
        }
        for (what, all, max) in [
            ("versions", versions, VERSIONS_MAX),
            ("bytes", bytes, BYTES_OF_ALL_MAX),
            ("parts of schemas", parts, PARTS_OF_ALL_MAX),
        ] {
            if all > max {
                return Err(format!("all sagas would have {all} {what}; the limit is {max}"));
            }
        }
        Ok(())
    }

    /// A version of a saga; the last one that is not withdrawn if `version` is `None`.
    pub fn version(&self, name: &str, version: Option<u32>) -> Option<Arc<StoredVersion>> {
        let kept = self.lock();
        let versions = kept.get(name)?;
        match version {
            Some(version) => versions.get(&version).cloned(),
            None => versions.values().rfind(|saga| !saga.is_withdrawn()).cloned(),
        }
    }

    /// All versions of a saga, ascending, also those that are withdrawn.
    pub(super) fn versions(&self, name: &str) -> Vec<Arc<StoredVersion>> {
        self.lock().get(name).into_iter().flat_map(Versions::values).cloned().collect()
    }

    /// All sagas, sorted by name, without their withdrawn versions.
    pub fn list(&self) -> Vec<SagaLine> {
        self.lock().values().filter_map(line).collect()
    }

    pub(super) fn line(&self, name: &str) -> Option<SagaLine> {
        self.lock().get(name).and_then(line)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Versions>> {
        self.kept.lock()
    }
}

fn line(versions: &Versions) -> Option<SagaLine> {
    line_of(&Vec::from_iter(versions.values().filter(|saga| !saga.is_withdrawn()).cloned()))
}

/// The line that lists these ascending versions of one saga.
pub(super) fn line_of(versions: &[Arc<StoredVersion>]) -> Option<SagaLine> {
    let last = versions.last()?;
    Some(SagaLine {
        name: last.saga.definition.name.clone(),
        versions: versions.iter().map(|kept| kept.saga.definition.version).collect(),
        description: last.saga.definition.description.clone(),
        applied_at_ms: last.saga.applied_at_ms,
    })
}

fn read(documents: &dyn Documents, name: &str) -> io::Result<Arc<StoredVersion>> {
    let (content, bytes): (VersionDocument, _) = parse(documents, name)?;
    let kept = content.into_kept(bytes);
    if name != document_name(&kept.saga) {
        return Err(damaged(name, "it holds another saga or version"));
    }
    Ok(kept)
}

/// The content of a document, and its length.
fn parse<T: DeserializeOwned>(documents: &dyn Documents, name: &str) -> io::Result<(T, usize)> {
    let text = documents.get(name).map_err(io_error)?.ok_or_else(|| damaged(name, "it is gone"))?;
    let parsed = serde_json::from_slice(&text).map_err(|error| damaged(name, &error.to_string()));
    Ok((parsed?, text.len()))
}

fn damaged(document: &str, why: &str) -> io::Error {
    io::Error::other(format!("sagas/{document}: {why}"))
}

/// Keeps the kind of the cause, such as a full disk, because callers are told only that.
fn io_error(error: LogError) -> io::Error {
    let kind = match &error {
        LogError::Io { cause, .. } => cause.downcast_ref().map(io::Error::kind),
        LogError::Full { .. } => Some(io::ErrorKind::StorageFull),
        LogError::ReadOnly { .. } => Some(io::ErrorKind::PermissionDenied),
        _ => None,
    };
    io::Error::new(kind.unwrap_or(io::ErrorKind::Other), error)
}

/// No two versions have the same name, because versions contain no dot.
fn document_name(saga: &Saga) -> String {
    format!("{}.{}.json", saga.definition.name, saga.definition.version)
}
