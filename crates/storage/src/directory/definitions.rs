//! The files of sagas or of flows, whose names the roll records.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    sync::Arc,
};

use handfast_log::{Documents, LogError, fault::fault, sqlite::ACCEPT_LOSS};
use parking_lot::Mutex;

use super::{path_of, roll::Entry, sync};
use crate::{Collection, Part, files::Files, parts::closed};

/// A name is in the record only while its file is durable.
pub(super) struct Definitions {
    data_dir: PathBuf,
    part: Part,
    files: Arc<Files>,
    /// `None` until the directory is made. That of flows is made for its first document.
    names: Mutex<Option<BTreeSet<String>>>,
}

impl Definitions {
    pub(super) fn open(
        data_dir: &Path,
        collection: Collection,
        files: Arc<Files>,
    ) -> Result<Self, LogError> {
        let part = Part::Documents(collection);
        let this = Self { data_dir: data_dir.into(), part, files, names: Mutex::new(None) };
        let dir = path_of(data_dir, part);
        if collection == Collection::Sagas || dir.try_exists().map_err(fault("find", &dir))? {
            *this.names.lock() = Some(this.prepare()?);
        }
        Ok(this)
    }

    fn entry(&self) -> Entry<'_> {
        Entry { data_dir: &self.data_dir, part: self.part }
    }

    /// Makes the directory, and records the documents that it has.
    fn prepare(&self) -> Result<BTreeSet<String>, LogError> {
        self.files.prepare()?;
        let (entry, dir) = (self.entry(), path_of(&self.data_dir, self.part));
        if entry.accepts_loss() {
            entry.forget()?;
            let file = dir.join(ACCEPT_LOSS);
            fs::remove_file(&file).and_then(|()| sync(&dir)).map_err(fault("remove", &file))?;
            tracing::warn!(dir = %dir.display(), "{} may be lost; apply them again", self.part);
        }
        let names = entry.names()?;
        if entry.record()?.is_none_or(|record| record.names != names) {
            // Somebody may have just copied files there.
            sync(&dir).map_err(fault("sync", &dir))?;
            entry.enrol(&names)?;
        }
        Ok(names.into_iter().collect())
    }

    fn record(&self, names: &BTreeSet<String>) -> Result<(), LogError> {
        self.entry().enrol(&Vec::from_iter(names.iter().cloned()))
    }

    fn check_open(&self) -> Result<(), LogError> {
        match self.files.is_closed() {
            true => Err(closed(self.data_dir.display().to_string())),
            false => Ok(()),
        }
    }

    /// Returns when no change is under way, and none can begin.
    pub(super) fn close(&self) {
        let _names = self.names.lock();
        self.files.close();
    }
}

impl Documents for Definitions {
    fn get(&self, name: &str) -> Result<Option<Vec<u8>>, LogError> {
        self.files.get(name)
    }

    fn put(&self, name: &str, content: &[u8]) -> Result<(), LogError> {
        let mut names = self.names.lock();
        self.check_open()?;
        let names = match &mut *names {
            Some(names) => names,
            none => none.insert(self.prepare()?),
        };
        self.files.put(name, content)?;
        names.insert(name.into());
        self.record(names)
    }

    fn remove(&self, name: &str) -> Result<(), LogError> {
        let mut names = self.names.lock();
        self.check_open()?;
        if let Some(names) = &mut *names {
            names.remove(name);
            self.record(names)?;
        }
        self.files.remove(name)
    }

    fn names(&self, after: &str, limit: usize) -> Result<Vec<String>, LogError> {
        self.files.names(after, limit)
    }
}
