//! The store as the storage of its owner.

use std::{
    panic::resume_unwind,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    thread,
    time::Duration,
};

use handfast_core::id::Cluster;
use handfast_events::{NodeStore, tables::TableStore};
use handfast_log::{Documents, LogError, LogReader, NodeLog};
use handfast_storage::{Collection, Epochs, LogName, Moved, Parts, Spread, Storage, StoreName};
use parking_lot::Mutex;

use super::{
    epochs::{Known, confirm, numbers},
    holders::Newest,
    spread::Holding,
};
use crate::{
    args::arg,
    documents::{Collections, TableDocuments},
    events::EventTables,
    heartbeat::Heartbeat,
    link::Wait,
    tenure::Tenure,
    trouble::Trouble,
};

/// How long a close waits for its release.
const RELEASE_WITHIN: Duration = Duration::from_secs(2);

/// The store in one epoch.
///
/// [`Storage::close`] releases it, so that a standby takes over at once. Dropping it without that
/// is like a crash: the lease must run out first.
pub struct Owned {
    tenure: Tenure,
    cluster: Cluster,
    parts: Parts,
    documents: Collections,
    heartbeat: Mutex<Option<Heartbeat>>,
    holding: Option<Arc<Holding>>,
    is_kept: AtomicBool,
}

impl Owned {
    /// Opens all parts, while the heartbeat already runs: that may take longer than a lease.
    pub(super) fn open(
        tenure: Tenure,
        cluster: Cluster,
        newest: &Newest,
    ) -> Result<Self, LogError> {
        let heartbeat = Mutex::new(Some(Heartbeat::start(&tenure)?));
        let parts = Parts::new(tenure.database().location().into());
        let holding = tenure.is_spread().then(|| Holding::open(&tenure, newest)).transpose()?;
        let (documents, is_kept) = Default::default();
        let mut owned = Self { tenure, cluster, parts, documents, heartbeat, holding, is_kept };
        let (tenure, parts) = (&owned.tenure, &owned.parts);
        // Side by side, because each part logs in, and callers wait meanwhile.
        let documents = thread::scope(|scope| {
            let logs = LogName::ALL.map(|name| scope.spawn(move || find_log(tenure, parts, name)));
            let stores = StoreName::ALL.map(|name| scope.spawn(move || find(tenure, parts, name)));
            let documents = TableDocuments::open_all(tenure);
            for thread in logs.into_iter().chain(stores) {
                thread.join().unwrap_or_else(|panic| resume_unwind(panic))?;
            }
            documents
        });
        owned.documents = documents?;
        Ok(owned)
    }

    /// The number of its epoch.
    pub fn epoch(&self) -> u32 {
        self.tenure.epoch().number
    }

    /// Makes [`Storage::close`] leave the lease to run out, so that no standby takes over before
    /// [`Store::spread`](super::Store::spread) has begun.
    pub fn keep_at_close(&self) {
        self.is_kept.store(true, Relaxed);
    }

    pub(super) fn tenure(&self) -> &Tenure {
        &self.tenure
    }

    fn release(&self) -> Result<(), LogError> {
        let Some(heartbeat) = self.heartbeat.lock().take() else { return Ok(()) };
        // A deposed owner has nothing to release, and an interrupted one must not wait.
        if self.tenure.check().is_err() {
            return Ok(());
        }
        heartbeat.stop()?;
        if self.is_kept.load(Relaxed) {
            return Ok(());
        }
        let (database, [number, id]) = (self.tenure.database(), numbers(&self.tenure));
        let (args, wait) = ([arg(&number), arg(&id)], Wait::up_to(RELEASE_WITHIN));
        let released =
            database.pooled(|link| link.query("SELECT {s}.release_epoch($1, $2)", &args, wait));
        released.map(drop).map_err(|trouble| database.error(trouble))
    }
}

/// Opens a log if it was ever made.
fn find_log(tenure: &Tenure, parts: &Parts, name: LogName) -> Result<(), LogError> {
    if crate::log::is_there(tenure, name)? {
        parts.add_log(name, crate::log::open(tenure, name)?);
    }
    Ok(())
}

/// Opens an event store if it was ever written. The users' one is always there.
fn find(tenure: &Tenure, parts: &Parts, name: StoreName) -> Result<(), LogError> {
    let tables = EventTables::open(tenure, name)?;
    if name == StoreName::Events || tables.exists() {
        let store = Arc::new(TableStore::open(tables)?);
        parts.make_store(name, || Ok(store))?;
    }
    Ok(())
}

impl Storage for Owned {
    fn location(&self) -> String {
        self.tenure.database().location().into()
    }

    fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    fn take_log(&self, name: LogName) -> Result<Box<dyn NodeLog>, LogError> {
        self.parts.take_or_make_log(name, || crate::log::open(&self.tenure, name))
    }

    fn reader(&self, name: LogName) -> Option<Arc<dyn LogReader>> {
        self.parts.reader(name)
    }

    fn store(&self, name: StoreName) -> Option<Arc<dyn NodeStore>> {
        self.parts.store(name)
    }

    fn make_store(&self, name: StoreName) -> Result<Arc<dyn NodeStore>, LogError> {
        let open = || TableStore::open(EventTables::open(&self.tenure, name)?);
        self.parts.make_store(name, || Ok(Arc::new(open()?)))
    }

    /// PostgreSQL keeps deleted rows, which only the end of their outer key makes useless.
    fn can_destroy_subject_keys(&self) -> bool {
        self.tenure.database().settings().subjects_key.is_some()
    }

    fn documents(&self, collection: Collection) -> Arc<dyn Documents> {
        Arc::clone(&self.documents[&collection]) as _
    }

    fn check(&self) -> Result<(), LogError> {
        confirm(&self.tenure)
    }

    fn availability(&self) -> Result<(), LogError> {
        self.tenure.availability()
    }

    fn epochs(&self) -> Option<Arc<dyn Epochs>> {
        Some(Arc::new(Known(self.tenure.clone())))
    }

    fn spread(&self) -> Option<Arc<dyn Spread>> {
        self.holding.clone().map(|holding| holding as _)
    }

    fn interrupt(&self) {
        self.tenure.interrupt();
    }

    fn mark_moved(&self, moved: &Moved) -> Result<(), LogError> {
        let heartbeat = self.heartbeat.lock().take();
        let heartbeat = heartbeat.ok_or_else(|| self.tenure.end(Trouble::Interrupted))?;
        let detail = serde_json::to_vec(moved).expect("its fields are texts");
        heartbeat.stop()?.append("mark_moved", &[arg(&detail)])
    }

    fn close(&self) -> Result<(), LogError> {
        let closed = self.parts.close();
        let released = self.release();
        self.tenure.interrupt();
        self.tenure.database().disconnect();
        closed.and(released)
    }
}

impl Drop for Owned {
    fn drop(&mut self) {
        // The parts close next, and must not wait for a store that is down.
        self.tenure.interrupt();
    }
}
