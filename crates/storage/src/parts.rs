//! The open logs and event stores of a storage.

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use handfast_events::NodeStore;
use handfast_log::{LogError, LogReader, NodeLog};
use parking_lot::Mutex;

use crate::{LogName, Part, StoreName};

/// Keeps the open parts for an implementation of [`Storage`](crate::Storage).
pub struct Parts {
    location: String,
    logs: Mutex<BTreeMap<LogName, Box<dyn NodeLog>>>,
    readers: Mutex<BTreeMap<LogName, Arc<dyn LogReader>>>,
    stores: Mutex<BTreeMap<StoreName, Arc<dyn NodeStore>>>,
    /// Held while a part is made, so that readers of the maps never wait for that.
    making: Mutex<()>,
    is_closed: AtomicBool,
}

impl Parts {
    /// No parts yet, of the storage at `location`.
    pub fn new(location: String) -> Self {
        let (logs, readers, stores, making, is_closed) = Default::default();
        Self { location, logs, readers, stores, making, is_closed }
    }

    /// Adds an open log.
    pub fn add_log(&self, name: LogName, log: Box<dyn NodeLog>) {
        self.readers.lock().insert(name, log.reader());
        self.logs.lock().insert(name, log);
    }

    /// As [`Storage::reader`](crate::Storage::reader).
    pub fn reader(&self, name: LogName) -> Option<Arc<dyn LogReader>> {
        self.readers.lock().get(&name).cloned()
    }

    /// As [`Storage::take_log`](crate::Storage::take_log).
    ///
    /// # Errors
    /// It was taken before, or never added.
    pub fn take_log(&self, name: LogName) -> Result<Box<dyn NodeLog>, LogError> {
        self.logs.lock().remove(&name).ok_or_else(|| LogError::Unusable {
            location: self.location.clone(),
            cause: format!("its log of {} is not open, or is in use", Part::Log(name)),
            cure: "Open the storage once for each node.".into(),
        })
    }

    /// As [`Parts::take_log`]. If the log is made on demand and is not here yet, `make` gives it.
    ///
    /// # Errors
    /// Also that of `make`, or the parts are closed.
    pub fn take_or_make_log(
        &self,
        name: LogName,
        make: impl FnOnce() -> Result<Box<dyn NodeLog>, LogError>,
    ) -> Result<Box<dyn NodeLog>, LogError> {
        let _making = self.making.lock();
        if name.is_made_on_demand() && self.reader(name).is_none() {
            self.check()?;
            self.add_log(name, make()?);
        }
        self.take_log(name)
    }

    /// As [`Storage::store`](crate::Storage::store).
    pub fn store(&self, name: StoreName) -> Option<Arc<dyn NodeStore>> {
        self.stores.lock().get(&name).cloned()
    }

    /// The store, which `open` gives if it is not here yet.
    ///
    /// # Errors
    /// That of `open`, or the parts are closed.
    pub fn make_store(
        &self,
        name: StoreName,
        open: impl FnOnce() -> Result<Arc<dyn NodeStore>, LogError>,
    ) -> Result<Arc<dyn NodeStore>, LogError> {
        let _making = self.making.lock();
        self.check()?;
        if let Some(store) = self.store(name) {
            return Ok(store);
        }
        let store = open()?;
        self.stores.lock().insert(name, Arc::clone(&store));
        Ok(store)
    }

    /// # Errors
    /// The parts are closed.
    pub fn check(&self) -> Result<(), LogError> {
        match self.is_closed.load(Ordering::Acquire) {
            true => Err(closed(self.location.clone())),
            false => Ok(()),
        }
    }

    /// Closes all parts that are here, also after an error.
    ///
    /// # Errors
    /// The first error of a part.
    pub fn close(&self) -> Result<(), LogError> {
        let _making = self.making.lock();
        self.is_closed.store(true, Ordering::Release);
        // They stay listed: `None` would tell a late reader that a store is empty.
        let stores: Vec<_> = self.stores.lock().values().cloned().collect();
        let logs = std::mem::take(&mut *self.logs.lock());
        let stores = stores.iter().map(|store| store.shut_down());
        let closed: Vec<_> = stores.chain(logs.into_values().map(NodeLog::close_boxed)).collect();
        closed.into_iter().collect()
    }
}

impl Drop for Parts {
    fn drop(&mut self) {
        // An owner that wants the error calls `close`.
        let _ = self.close();
    }
}

pub(crate) fn closed(location: String) -> LogError {
    LogError::Unavailable { location, cause: "it was closed".into() }
}
