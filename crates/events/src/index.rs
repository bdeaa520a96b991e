//! An index: for each term a list that only grows at its end.
//!
//! An entry of a list is a number, by which the list is in order, and an address in the journal.
//! The index does not know what they mean. All of it can be made again from the journal, so it is
//! not synced with each append:
//!
//! ```text
//! add ─▶ recent (memory) ─ seal ─▶ sealed (memory) ─▶ run ─┐ runs (files), oldest first
//!                                                    run ─┴─ merge ─▶ run
//! ```
//!
//! `runs` names the files that count, and the last frame of the journal that is in them. The frames
//! after it are added again at the start.
//!
//! Lists are in one order in time, so those of an older run come before those of a newer one, and a
//! merge only appends.

use std::{
    fs::{self, File},
    panic::{self, AssertUnwindSafe},
    path::{Path, PathBuf},
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    thread::JoinHandle,
};

use handfast_log::{LogError, files::private};
use parking_lot::{Mutex, RwLock, RwLockReadGuard};
use serde::{Deserialize, Serialize};

use crate::{fault::fault, journal::Address};

mod block;
mod flush;
mod merge;
mod recent;
mod run;

pub use flush::Flusher;
use recent::Recent;
use run::Run;

/// The number by which a list is in order, and the address.
pub type Entry = (u64, Address);

const FORMAT: u32 = 1;
const RUNS: &str = "runs";
/// If a file of this name is there, the next opening begins an empty index.
const DAMAGED: &str = "damaged";

/// Which entries of a list are wanted.
#[derive(Clone, Copy, Debug)]
pub struct Listing {
    /// The lowest number.
    pub from: u64,
    /// The highest number.
    pub to: u64,
    /// Whether the highest comes first.
    pub newest_first: bool,
    /// Most entries.
    pub limit: usize,
}

impl Listing {
    /// The last entry up to a number.
    pub fn last(to: u64) -> Self {
        Self { from: 0, to, newest_first: true, limit: 1 }
    }

    fn has(self, order: u64) -> bool {
        (self.from..=self.to).contains(&order)
    }
}

/// What the file `runs` says.
#[derive(Clone, Debug, Deserialize, Serialize)]
struct Manifest {
    format: u32,
    /// The journal that this is an index of.
    journal: u64,
    /// Oldest first.
    runs: Vec<u64>,
    /// The number of the next run.
    next: u64,
    checkpoint: Checkpoint,
}

/// The file `runs`.
#[derive(Deserialize, Serialize)]
struct Checked {
    #[serde(flatten)]
    manifest: Manifest,
    /// Files of older releases have none.
    checksum: Option<u32>,
}

impl Manifest {
    /// `None` if there is none that is intact.
    fn read(dir: &Path) -> Option<Self> {
        let Checked { manifest, checksum } =
            serde_json::from_slice(&fs::read(dir.join(RUNS)).ok()?).ok()?;
        checksum.is_none_or(|checksum| checksum == manifest.checksum()).then_some(manifest)
    }

    fn checksum(&self) -> u32 {
        crc32fast::hash(&serde_json::to_vec(self).expect("its keys are texts"))
    }

    /// Replaces the file by this, durably.
    fn write(&self, dir: &Path) -> Result<(), LogError> {
        let (path, partial) = (dir.join(RUNS), dir.join("runs.partial"));
        let write = || {
            let mut file = private().write(true).create(true).truncate(true).open(&partial)?;
            let checked = Checked { manifest: self.clone(), checksum: Some(self.checksum()) };
            serde_json::to_writer_pretty(&mut file, &checked)?;
            file.sync_all()?;
            fs::rename(&partial, &path)?;
            File::open(dir)?.sync_all()
        };
        write().map_err(fault("write", &path))
    }
}

/// What an index is complete up to.
#[derive(Clone, Debug, Default, Deserialize, Serialize, PartialEq, Eq)]
pub struct Checkpoint {
    /// The last frame that is in it; none if it is empty.
    pub last: Option<Address>,
    /// What its owner wants to know at the next start.
    pub note: serde_json::Value,
}

/// An index. Any thread may read it while one thread adds.
#[derive(Debug)]
pub struct Index {
    dir: PathBuf,
    lists: RwLock<Lists>,
    manifest: Mutex<Manifest>,
    merger: Mutex<Option<JoinHandle<()>>>,
    is_closing: AtomicBool,
    is_imported: AtomicBool,
    is_damaged: AtomicBool,
    panic: OnceLock<Arc<LogError>>,
}

#[derive(Debug, Default)]
struct Lists {
    recent: Recent,
    old: Arc<Old>,
}

/// What does not change any more.
#[derive(Clone, Debug, Default)]
struct Old {
    /// To be written to a run.
    sealed: Option<Arc<(Recent, Checkpoint)>>,
    /// Oldest first.
    runs: Vec<Arc<Run>>,
}

impl Index {
    /// Opens the index in `dir`, or begins an empty one if there is none of this journal that is
    /// whole.
    ///
    /// # Errors
    /// The directory cannot be used.
    pub fn open(dir: &Path, journal: u64) -> Result<(Self, Checkpoint), LogError> {
        fs::create_dir_all(dir).map_err(fault("create", dir))?;
        let is_damaged = dir.join(DAMAGED).exists();
        let manifest = Manifest::read(dir).filter(|_| !is_damaged);
        let manifest = manifest.filter(|found| (found.format, found.journal) == (FORMAT, journal));
        let open = |found: &Manifest| {
            let runs = found.runs.iter().map(|number| Run::open(run_path(dir, *number)));
            runs.map(|run| run.map(Arc::new)).collect::<Result<Vec<_>, _>>().ok()
        };
        let whole = manifest.and_then(|found| open(&found).map(|runs| (found, runs)));
        let (manifest, runs) = whole.unwrap_or_else(|| {
            let checkpoint = Checkpoint::default();
            let (runs, next) = (Vec::new(), 1);
            (Manifest { format: FORMAT, journal, runs, next, checkpoint }, Vec::new())
        });
        // Left by a merge or a flush that did not end.
        for entry in fs::read_dir(dir).map_err(fault("read", dir))? {
            let path = entry.map_err(fault("read", dir))?.path();
            if path.file_name() != Some(RUNS.as_ref()) && runs.iter().all(|run| run.path() != path)
            {
                fs::remove_file(&path).map_err(fault("remove", &path))?;
            }
        }
        let checkpoint = manifest.checkpoint.clone();
        let old = Arc::new(Old { sealed: None, runs });
        let index = Self {
            dir: dir.into(),
            lists: RwLock::new(Lists { recent: Recent::default(), old }),
            manifest: Mutex::new(manifest),
            merger: Mutex::default(),
            is_closing: AtomicBool::new(false),
            is_imported: AtomicBool::new(false),
            is_damaged: AtomicBool::new(false),
            panic: OnceLock::new(),
        };
        Ok((index, checkpoint))
    }

    /// Adds entries, each to the end of its list.
    pub fn add<'a>(&self, entries: impl IntoIterator<Item = (&'a [u8], Entry)>) {
        let mut lists = self.lists.write();
        entries.into_iter().for_each(|(term, entry)| lists.recent.add(term, entry));
    }

    /// Adds the entries of a list that are wanted to `found`, which must be empty.
    ///
    /// # Errors
    /// The index is damaged. It can be made again from the journal.
    pub fn list(
        &self,
        term: &[u8],
        listing: Listing,
        found: &mut Vec<Entry>,
    ) -> Result<(), LogError> {
        // Files are read without the lock, so that nobody waits for them who adds.
        let mut recent = Vec::new();
        let old = {
            let lists = self.lists();
            lists.recent.list(term, listing, &mut recent);
            Arc::clone(&lists.old)
        };
        if listing.newest_first {
            found.append(&mut recent);
        }
        self.noted(old.list(term, listing, found))?;
        recent.truncate(listing.limit.saturating_sub(found.len()));
        found.append(&mut recent);
        Ok(())
    }

    /// The first terms with a prefix after a term, in order.
    ///
    /// # Errors
    /// As for [`Index::list`].
    pub fn terms(
        &self,
        prefix: &[u8],
        after: &[u8],
        limit: usize,
    ) -> Result<Vec<Vec<u8>>, LogError> {
        let (mut terms, old) = {
            let lists = self.lists();
            (lists.recent.terms(prefix, after, limit), Arc::clone(&lists.old))
        };
        if let Some(sealed) = &old.sealed {
            terms.append(&mut sealed.0.terms(prefix, after, limit));
        }
        for run in &old.runs {
            self.noted(run.terms(prefix, after, limit, &mut terms))?;
        }
        terms.sort_unstable();
        terms.dedup();
        terms.truncate(limit);
        Ok(terms)
    }

    /// Whether something could not be read. The next opening begins an empty index then.
    pub fn is_damaged(&self) -> bool {
        self.is_damaged.load(Ordering::Relaxed)
    }

    /// Remembers that something could not be read.
    fn noted<T>(&self, read: Result<T, LogError>) -> Result<T, LogError> {
        if read.is_err() && !self.is_damaged.swap(true, Ordering::Relaxed) {
            // If this fails, the next start finds the same damage, and tries again.
            let _ = File::create(self.dir.join(DAMAGED)).and_then(|file| file.sync_all());
        }
        read
    }

    /// The first panic of one of its threads, if there was one.
    pub(crate) fn panic(&self) -> Option<Arc<LogError>> {
        self.panic.get().map(Arc::clone)
    }

    /// Runs the work of a thread, and remembers a panic in it.
    fn guard<T>(&self, work: impl FnOnce() -> Result<T, LogError>) -> Result<T, LogError> {
        panic::catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|panic| {
            let error = || LogError::panicked("the index of an event store", &*panic);
            self.panic.get_or_init(|| Arc::new(error()));
            Err(error())
        })
    }

    /// Whether long work in other threads should end.
    pub fn is_closing(&self) -> bool {
        self.is_closing.load(Ordering::Relaxed)
    }

    fn is_imported(&self) -> bool {
        self.is_imported.load(Ordering::Relaxed)
    }

    fn lists(&self) -> RwLockReadGuard<'_, Lists> {
        self.lists.read()
    }
}

impl Old {
    fn list(&self, term: &[u8], listing: Listing, found: &mut Vec<Entry>) -> Result<(), LogError> {
        let sealed = self.sealed.as_ref();
        if listing.newest_first {
            sealed.inspect(|sealed| sealed.0.list(term, listing, found));
        }
        let count = self.runs.len();
        for index in 0..count {
            if found.len() >= listing.limit {
                return Ok(());
            }
            let index = if listing.newest_first { count - 1 - index } else { index };
            self.runs[index].list(term, listing, found)?;
        }
        if !listing.newest_first {
            sealed.inspect(|sealed| sealed.0.list(term, listing, found));
        }
        Ok(())
    }
}

fn run_path(dir: &Path, number: u64) -> PathBuf {
    dir.join(format!("{number:010}.run"))
}
