//! A small event store beside the users' one, for what the node itself must never lose: schemas,
//! and the keys of subjects. It is made by its first append, so it costs nothing if it is not used.

use std::{
    fs::File,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use handfast_events::{
    Engine, Store as _,
    store::{Append, Command, Receipt, Refusal},
};
use handfast_log::{LogError, fault::fault};
use handfast_runtime::now_ms;

use super::open;

/// The store. Its calls block.
pub(crate) struct SideStore {
    dir: PathBuf,
    engine: Mutex<Option<Arc<Engine>>>,
}

impl SideStore {
    /// Opens the store, if its directory exists.
    pub(crate) fn open(dir: PathBuf) -> Result<Self, LogError> {
        let exists = dir.try_exists().map_err(fault("find", &dir))?;
        let engine = exists.then(|| open::any(&dir)).transpose()?;
        Ok(Self { dir, engine: Mutex::new(engine.map(Arc::new)) })
    }

    /// The store for reading; `None` if nothing was ever appended.
    pub(crate) fn engine(&self) -> Option<Arc<Engine>> {
        self.lock().clone()
    }

    /// Appends durably.
    pub(crate) fn append(&self, append: Append) -> Result<Receipt, Refusal> {
        let engine = self.made().map_err(|error| Refusal::Unwritten(Arc::new(error)))?;
        engine.carry_out(Command::Append(append), now_ms())
    }

    fn made(&self) -> Result<Arc<Engine>, LogError> {
        let mut engine = self.lock();
        if let Some(engine) = &*engine {
            return Ok(Arc::clone(engine));
        }
        let made = open::any(&self.dir)?;
        let parent = self.dir.join("..");
        File::open(&parent).and_then(|dir| dir.sync_all()).map_err(fault("sync", &parent))?;
        Ok(Arc::clone(engine.insert(Arc::new(made))))
    }

    /// Closes the store. Nobody may use it any more.
    pub(crate) fn close(&self) {
        drop(self.lock().take());
    }

    fn lock(&self) -> MutexGuard<'_, Option<Arc<Engine>>> {
        self.engine.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
