//! Stores the definitions of sagas in the data directory: one file for each version.
//!
//! A version is written once and never changed. It exists once its file and the directory are
//! synced. An incomplete file has another name, and is not read.

use std::{
    collections::BTreeMap,
    fs::{self, File, Permissions},
    io::{self, Write},
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
    time::Duration,
};

use handfast_wire::{BeginTransaction, Saga, SagaFinding, SagaLine};
use handfast_log::files::private;
use handfast_saga::Schema;
use serde_json::Value as Json;
use tokio::{sync::Semaphore, time::timeout};

/// The maximum number of versions of all sagas together.
pub const VERSIONS_MAX: usize = 1_000;
/// The maximum length of a definition, as JSON.
pub const BYTES_MAX: usize = 256 * 1024;
/// The maximum length of all definitions together. They are also kept in memory.
const BYTES_OF_ALL_MAX: usize = 16 * 1024 * 1024;
/// The maximum number of parts of all schemas together. Each schema is compiled for its first run.
const PARTS_OF_ALL_MAX: usize = 250_000;
/// The maximum wait for a turn in [`Sagas::aside`].
const TURN: Duration = Duration::from_secs(5);

/// A stored version.
pub struct Kept {
    /// The saga, as it was applied.
    pub saga: Saga,
    /// The length of its file.
    bytes: usize,
    /// The number of parts of its schema.
    parts: usize,
    /// The schema, compiled for the first run.
    schema: OnceLock<Result<Schema, SagaFinding>>,
}

impl Kept {
    fn new(saga: Saga, bytes: usize) -> Arc<Self> {
        let parts = handfast_saga::parts(&saga.definition);
        Arc::new(Self { saga, bytes, parts, schema: OnceLock::new() })
    }

    /// Whether [`Kept::begin`] takes no longer than reading the input.
    pub fn begins_quickly(&self, input: Option<&Json>) -> bool {
        let Some(Ok(schema)) = self.schema.get() else { return false };
        input.is_none_or(|input| schema.is_quick(input))
    }

    /// The transaction that runs the definition.
    ///
    /// # Errors
    /// Why the input does not fit.
    pub fn begin(
        &self,
        gid: Option<String>,
        input: Option<Json>,
    ) -> Result<BeginTransaction, Vec<SagaFinding>> {
        let definition = &self.saga.definition;
        match self.schema.get_or_init(|| Schema::of(definition)) {
            Ok(schema) => handfast_saga::begin(definition, schema, gid, input),
            Err(bad) => Err(vec![bad.clone()]),
        }
    }
}

/// The versions of a saga.
type Versions = BTreeMap<u32, Arc<Kept>>;

/// All stored sagas.
pub struct Sagas {
    dir: PathBuf,
    kept: Mutex<BTreeMap<String, Versions>>,
    /// Locked while a version is added, so that others need not wait for the disk.
    adding: Mutex<()>,
    heavy: Arc<Semaphore>,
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
    /// The version exists with other content.
    #[error("this version is there already, with another content")]
    VersionTaken,
    /// There are too many definitions, or this one is too long.
    #[error("{0}")]
    TooMuch(String),
    /// It is not known whether the saga is stored.
    #[error("it was not written: {0}")]
    Io(#[from] io::Error),
}

impl Sagas {
    /// Reads the stored sagas.
    ///
    /// # Errors
    /// A file could not be read, or its content is wrong.
    pub fn open(data_dir: &Path) -> io::Result<Self> {
        let dir = data_dir.join("sagas");
        fs::create_dir_all(&dir)?;
        File::open(data_dir)?.sync_all()?;
        let mut kept = BTreeMap::<String, Versions>::new();
        for entry in fs::read_dir(&dir)? {
            let path = entry?.path();
            if path.extension().is_none_or(|extension| extension != "json") {
                continue;
            }
            let odd = |why: String| io::Error::other(format!("{}: {why}", path.display()));
            // Earlier versions of Handfast let other users read the file.
            fs::set_permissions(&path, Permissions::from_mode(0o600))?;
            let text = fs::read_to_string(&path)?;
            let saga: Saga = serde_json::from_str(&text).map_err(|error| odd(error.to_string()))?;
            if path.file_name() != Some(file_name(&saga).as_ref()) {
                return Err(odd("it holds another saga or version".into()));
            }
            let versions = kept.entry(saga.definition.name.clone()).or_default();
            versions.insert(saga.definition.version, Kept::new(saga, text.len()));
        }
        let heavy = Arc::new(Semaphore::new(1));
        Ok(Self { dir, kept: Mutex::new(kept), adding: Mutex::new(()), heavy })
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
        // The turn ends with the work, which continues even if nobody waits for it any more.
        let turn = timeout(TURN, Arc::clone(&self.heavy).acquire_owned()).await;
        let turn = turn.map_err(|_| NotDone::Busy)?.expect("nobody closes it");
        let work = move || {
            let _turn = turn;
            work()
        };
        tokio::task::spawn_blocking(work).await.map_err(|_| NotDone::Panicked)
    }

    /// Stores a version durably, and returns the stored one. Blocks. If the same content is already
    /// stored, nothing changes.
    ///
    /// # Errors
    /// The version is not stored. After [`NotKept::Io`], it may be.
    pub fn keep(&self, saga: Saga) -> Result<Arc<Kept>, NotKept> {
        let _adding = self.adding.lock().unwrap_or_else(PoisonError::into_inner);
        let (name, version) = (saga.definition.name.clone(), saga.definition.version);
        if let Some(there) = self.lock().get(&name).and_then(|versions| versions.get(&version)) {
            return match there.saga.definition == saga.definition {
                true => Ok(Arc::clone(there)),
                false => Err(NotKept::VersionTaken),
            };
        }
        let text = serde_json::to_string_pretty(&saga).expect("text keys only");
        let file = file_name(&saga);
        let saga = Kept::new(saga, text.len());
        self.check_room(&saga).map_err(NotKept::TooMuch)?;
        self.write(&file, &text)?;
        self.lock().entry(name).or_default().insert(version, Arc::clone(&saga));
        Ok(saga)
    }

    /// Checks whether a definition can be stored in addition to the others.
    fn check_room(&self, saga: &Kept) -> Result<(), String> {
        if saga.bytes > BYTES_MAX {
            return Err(format!("it has {} bytes; the limit is {BYTES_MAX}", saga.bytes));
        }
        let (mut versions, mut bytes, mut parts) = (1, saga.bytes, saga.parts);
        for kept in self.lock().values().flat_map(BTreeMap::values) {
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

    /// Writes a file, which gets its own name only when all of it is on disk.
    fn write(&self, name: &str, text: &str) -> io::Result<()> {
        let unfinished = self.dir.join(format!("{name}.tmp"));
        // An incomplete file may be there, and other users may be allowed to read it.
        if let Err(error) = fs::remove_file(&unfinished)
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(error);
        }
        let mut file = private().write(true).create_new(true).open(&unfinished)?;
        file.write_all(text.as_bytes())?;
        file.sync_all()?;
        fs::rename(&unfinished, self.dir.join(name))?;
        File::open(&self.dir)?.sync_all()
    }

    /// A version of a saga; the last one if `version` is `None`.
    pub fn get(&self, name: &str, version: Option<u32>) -> Option<Arc<Kept>> {
        let kept = self.lock();
        let versions = kept.get(name)?;
        match version {
            Some(version) => versions.get(&version).cloned(),
            None => versions.last_key_value().map(|(_, saga)| Arc::clone(saga)),
        }
    }

    /// All sagas, sorted by name.
    pub fn list(&self) -> Vec<SagaLine> {
        let line = |(name, versions): (&String, &Versions)| {
            let (_, last) = versions.last_key_value()?;
            Some(SagaLine {
                name: name.clone(),
                versions: versions.keys().copied().collect(),
                description: last.saga.definition.description.clone(),
                applied_at_ms: last.saga.applied_at_ms,
            })
        };
        self.lock().iter().filter_map(line).collect()
    }

    /// A panic elsewhere leaves the map consistent, because each change is a single call.
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, Versions>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// No two versions have the same file, because names of sagas contain no slash and versions no dot.
fn file_name(saga: &Saga) -> String {
    format!("{}.{}.json", saga.definition.name, saga.definition.version)
}
