//! The files of sagas, whose names the roll records.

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

const SAGAS: Part = Part::Documents(Collection::Sagas);

/// A name is in the record only while its file is durable.
pub(super) struct Sagas {
    data_dir: PathBuf,
    files: Arc<Files>,
    names: Mutex<BTreeSet<String>>,
}

impl Sagas {
    pub(super) fn open(data_dir: &Path, files: Arc<Files>) -> Result<Self, LogError> {
        files.prepare()?;
        let (entry, dir) = (Entry { data_dir, part: SAGAS }, path_of(data_dir, SAGAS));
        if entry.accepts_loss() {
            entry.forget()?;
            let file = dir.join(ACCEPT_LOSS);
            fs::remove_file(&file).and_then(|()| sync(&dir)).map_err(fault("remove", &file))?;
            tracing::warn!(dir = %dir.display(), "sagas may be lost; apply them again");
        }
        let names = entry.names()?;
        if entry.record()?.is_none_or(|record| record.names != names) {
            // Somebody may have just copied files there.
            sync(&dir).map_err(fault("sync", &dir))?;
            entry.enrol(&names)?;
        }
        Ok(Self {
            data_dir: data_dir.into(),
            files,
            names: Mutex::new(names.into_iter().collect()),
        })
    }

    fn record(&self, names: &BTreeSet<String>) -> Result<(), LogError> {
        let names: Vec<_> = names.iter().cloned().collect();
        Entry { data_dir: &self.data_dir, part: SAGAS }.enrol(&names)
    }

    /// Returns when no change is under way, and none can begin.
    pub(super) fn close(&self) {
        let _names = self.names.lock();
        self.files.close();
    }
}

impl Documents for Sagas {
    fn get(&self, name: &str) -> Result<Option<Vec<u8>>, LogError> {
        self.files.get(name)
    }

    fn put(&self, name: &str, content: &[u8]) -> Result<(), LogError> {
        let mut names = self.names.lock();
        self.files.put(name, content)?;
        names.insert(name.into());
        self.record(&names)
    }

    fn remove(&self, name: &str) -> Result<(), LogError> {
        let mut names = self.names.lock();
        if self.files.is_closed() {
            return Err(closed(self.data_dir.display().to_string()));
        }
        names.remove(name);
        self.record(&names).and_then(|()| self.files.remove(name))
    }

    fn names(&self, after: &str, limit: usize) -> Result<Vec<String>, LogError> {
        self.files.names(after, limit)
    }
}
