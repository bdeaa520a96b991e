//! Where a restore goes: the contract, and a data directory.

use std::{
    fs::{self, DirBuilder, File, TryLockError},
    io::{self, Write as _},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
    sync::Arc,
};

use handfast_events::{Engine, transfer::EventItem};
use handfast_log::{
    Documents, LogError, Sqlite,
    fault::fault,
    files::private,
    owner, sqlite,
    transfer::{Import, LogItem},
    watermark,
};
use serde::{Deserialize, Serialize};

use crate::{
    Collection, LogName, Part, Storage, StoreName,
    directory::{self, path_of, roll},
};

/// An empty storage that is being filled.
///
/// Making a target must refuse a storage that has content, and remove what an unfinished target has
/// left. From then until [`finish`](Target::finish), the storage must refuse to open, also after a
/// crash. Each part is asked for at most once, and is finished before the next one. Calls block.
pub trait Target: Send {
    /// Begins to import a log.
    ///
    /// # Errors
    /// It could not be made.
    fn log(&mut self, name: LogName) -> Result<Box<dyn Import<LogItem>>, LogError>;

    /// Begins to import an event store.
    ///
    /// # Errors
    /// It could not be made.
    fn store(&mut self, name: StoreName) -> Result<Box<dyn Import<EventItem>>, LogError>;

    /// A collection to put documents into. It may be asked for again.
    ///
    /// # Errors
    /// It could not be made.
    fn documents(&mut self, collection: Collection) -> Result<Arc<dyn Documents>, LogError>;

    /// Makes everything but snapshots durable, and then lets the storage be opened. `backup` is the
    /// id of what was restored.
    ///
    /// # Errors
    /// The storage is either complete, or refuses to open.
    fn finish(self: Box<Self>, backup: &str) -> Result<(), LogError>;
}

/// The last restore with a loss: the document [`Collection::RESTORED`], as JSON. A move keeps it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Restored {
    /// The id of the backup.
    pub backup: String,
    /// When the backup was taken, in milliseconds since 1970. What happened later may be lost.
    pub taken_at_ms: u64,
    /// When it was restored.
    pub restored_at_ms: u64,
    /// When the keys of subjects were backed up; `None` if they were left out.
    pub keys_taken_at_ms: Option<u64>,
}

impl Restored {
    /// The `backup` of a plain copy of a data directory whose loss was accepted. Its times are 0,
    /// since nobody knows when it was taken.
    pub const COPY: &str = "copy";

    /// The record of a storage; `None` if it was never restored. Blocks.
    ///
    /// # Errors
    /// It could not be read, or is damaged.
    pub fn of(storage: &dyn Storage) -> Result<Option<Self>, LogError> {
        let document = storage.documents(Collection::State).get(Collection::RESTORED)?;
        let read = document.map(|bytes| serde_json::from_slice(&bytes)).transpose();
        read.map_err(|error| LogError::Unusable {
            location: storage.location(),
            cause: format!("the record of its restore is damaged: {error}"),
            cure: "Put back a copy of that record, or restore again.".into(),
        })
    }
}

/// While this file is there, the directory is not complete. A running restore locks it.
const RESTORING: &str = "restoring";
/// The same file after the restore, with the id of the backup.
const RESTORED_FROM: &str = "restored-from";
/// A mounted volume has this directory, though it is empty.
const LOST_AND_FOUND: &str = "lost+found";

/// A data directory that is being restored.
pub struct DirectoryTarget {
    path: PathBuf,
    marker: File,
}

impl DirectoryTarget {
    /// Takes a directory that is missing, is empty, or holds an unfinished restore.
    ///
    /// # Errors
    /// It has other content, another restore is running in it, or it cannot be written.
    pub fn begin(path: &Path) -> Result<Self, LogError> {
        let made = DirBuilder::new().recursive(true).mode(0o700).create(path);
        made.map_err(fault("create", path))?;
        let file = path.join(RESTORING);
        let is_repeated = file.exists();
        if !is_repeated {
            check_empty(path)?;
        }
        let marker = private().write(true).create_new(!is_repeated).open(&file);
        let marker = marker.map_err(fault("create", &file))?;
        match marker.try_lock() {
            // Otherwise another restore has just finished.
            Ok(()) if file.exists() => {}
            Ok(()) | Err(TryLockError::WouldBlock) => {
                return Err(LogError::Owned { dir: path.into(), owner: "another restore".into() });
            }
            Err(TryLockError::Error(error)) => return Err(fault("lock", &file)(error)),
        }
        if is_repeated {
            clear(path).map_err(fault("empty", path))?;
            check_empty(path)?;
        } else {
            // A node may have started here just before the marker was made.
            check_empty(path).inspect_err(|_| drop(fs::remove_file(&file)))?;
        }
        sync(path).and_then(|()| sync(&path.join(".."))).map_err(fault("sync", path))?;
        Ok(Self { path: path.into(), marker })
    }

    /// The id of the backup whose restore has made this directory.
    pub fn restored_from(path: &Path) -> Option<String> {
        fs::read_to_string(path.join(RESTORED_FROM)).ok().map(|id| id.trim().into())
    }

    fn sync_state(&self) -> io::Result<()> {
        let files = directory::STATE_FILES.iter().map(|(_, file)| self.path.join(file));
        for file in files.filter(|file| file.exists()) {
            sync(&file).and_then(|()| sync(&file.with_file_name("")))?;
        }
        Ok(())
    }
}

impl Target for DirectoryTarget {
    fn log(&mut self, name: LogName) -> Result<Box<dyn Import<LogItem>>, LogError> {
        Sqlite::import(&path_of(&self.path, Part::Log(name)))
    }

    fn store(&mut self, name: StoreName) -> Result<Box<dyn Import<EventItem>>, LogError> {
        Engine::import(&path_of(&self.path, Part::Store(name)))
    }

    fn documents(&mut self, collection: Collection) -> Result<Arc<dyn Documents>, LogError> {
        let files = directory::documents(&self.path, collection);
        if collection.has_definitions() {
            files.prepare()?;
        }
        Ok(Arc::new(files))
    }

    fn finish(mut self: Box<Self>, backup: &str) -> Result<(), LogError> {
        let file = self.path.join(RESTORING);
        roll::enrol_all(&self.path)?;
        self.sync_state().and_then(|()| sync(&self.path)).map_err(fault("sync", &self.path))?;
        (self.marker.set_len(0))
            .and_then(|()| writeln!(self.marker, "{backup}"))
            .and_then(|()| self.marker.sync_all())
            .and_then(|()| fs::rename(&file, self.path.join(RESTORED_FROM)))
            .and_then(|()| sync(&self.path))
            .map_err(fault("rename", &file))
    }
}

/// Refuses a directory whose restore is not finished.
pub(crate) fn check_finished(path: &Path) -> Result<(), LogError> {
    if !path.join(RESTORING).exists() {
        return Ok(());
    }
    Err(LogError::Unusable {
        location: path.display().to_string(),
        cause: "a restore into it is not finished".into(),
        cure: "Wait for `handfast restore`, or run it again.".into(),
    })
}

fn check_empty(path: &Path) -> Result<(), LogError> {
    let names = names(path).map_err(fault("list", path))?;
    let Some(name) = names.iter().find(|name| ![RESTORING, LOST_AND_FOUND].contains(&&***name))
    else {
        return Ok(());
    };
    Err(LogError::Unusable {
        location: path.display().to_string(),
        cause: format!("it is not empty: it has `{name}`"),
        cure: "A restore overwrites nothing. Give it an empty or a new directory.".into(),
    })
}

/// Removes what a restore writes, and nothing that somebody else has put there since.
fn clear(path: &Path) -> io::Result<()> {
    for name in names(path)? {
        let entry = path.join(&name);
        let is_state = |(_, file): &(&str, &str)| {
            // The second form is that of a temporary file.
            name == *file || name.starts_with(&format!(".{file}."))
        };
        if name == roll::PARTS || Part::all().any(|part| path_of(path, part) == entry) {
            fs::remove_dir_all(entry)?;
        } else if [sqlite::FILE, watermark::FILE].iter().any(|file| name.starts_with(file))
            || name == owner::FILE
            || name.trim_start_matches('.').starts_with(roll::PART_ID)
            || directory::STATE_FILES.iter().any(is_state)
        {
            fs::remove_file(entry)?;
        }
    }
    Ok(())
}

fn names(path: &Path) -> io::Result<Vec<String>> {
    let name = |entry: io::Result<fs::DirEntry>| Ok(entry?.file_name().to_string_lossy().into());
    let mut names = fs::read_dir(path)?.map(name).collect::<io::Result<Vec<String>>>()?;
    names.sort_unstable();
    Ok(names)
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}
