//! The store as the storage of one share.

use std::{panic::resume_unwind, sync::Arc, thread};

use handfast_core::id::Cluster;
use handfast_events::NodeStore;
use handfast_log::{Documents, LogError, LogReader, NodeLog};
use handfast_storage::{Collection, Epochs, LogName, Part, Parts, Spread, Storage, StoreName};
use parking_lot::Mutex;

use super::{
    STUCK_AFTER_MS,
    epochs::{Known, confirmed, numbers},
    holders::Newest,
    spread::Holding,
    watch::passing,
};
use crate::{
    args::arg,
    database::{ANSWER_WITHIN, Database},
    documents::TableDocuments,
    heartbeat::{DEFINITIONS, Heartbeat},
    link::Wait,
    reader::Reader,
    tenure::Tenure,
    trouble::Trouble,
};

/// One share of a spread store, in one epoch. It begins without blocks.
///
/// [`Storage::close`] ends its epoch, which frees the blocks that it still holds. Dropping it
/// without that is like a crash: the lease must run out first.
pub struct OwnedShare {
    tenure: Tenure,
    cluster: Cluster,
    parts: Parts,
    holding: Arc<Holding>,
    /// Fenced by the last heartbeat, so it shows the definitions that this has counted.
    reader: Reader,
    heartbeat: Mutex<Option<Heartbeat>>,
}

impl OwnedShare {
    pub(super) fn open(
        tenure: Tenure,
        cluster: Cluster,
        newest: &Newest,
    ) -> Result<Self, LogError> {
        let heartbeat = Heartbeat::start(&tenure)?;
        let (reader, holding) = (heartbeat.reader(), Holding::open(&tenure, newest)?);
        let parts = Parts::new(tenure.database().location().into());
        let heartbeat = Mutex::new(Some(heartbeat));
        let share = Self { tenure, cluster, parts, holding, reader, heartbeat };
        let open =
            |name| crate::log::open(&share.tenure, name).map(|log| share.parts.add_log(name, log));
        thread::scope(|scope| {
            let keys = scope.spawn(|| open(LogName::Keys));
            open(LogName::Transactions)?;
            keys.join().unwrap_or_else(|panic| resume_unwind(panic))
        })?;
        Ok(share)
    }

    /// Its number, from 1.
    pub fn number(&self) -> u8 {
        self.tenure.share().unwrap_or_default()
    }

    /// The number of its epoch.
    pub fn epoch(&self) -> u32 {
        self.tenure.epoch().number
    }

    fn end_epoch(&self) -> Result<(), LogError> {
        let Some(heartbeat) = self.heartbeat.lock().take() else { return Ok(()) };
        // An ended share has nothing to free, and an interrupted one must not wait.
        if self.tenure.check().is_err() {
            return Ok(());
        }
        heartbeat.stop()?;
        end(self.tenure.database(), numbers(&self.tenure), None).map(drop)
    }
}

/// Ends the epoch with this number and id, unless its last heartbeat is another than `beat`.
pub(super) fn end(
    database: &Database,
    [epoch, id]: [i64; 2],
    beat: Option<i64>,
) -> Result<bool, LogError> {
    let args = [arg(&database.settings().accept_unreplicated), arg(&epoch), arg(&id), arg(&beat)];
    let rows = database.pooled(|link| {
        let wait = Wait::up_to(ANSWER_WITHIN);
        link.query("SELECT {s}.end_stuck($1)", &[arg(&STUCK_AFTER_MS)], wait)?;
        link.query("SELECT WHERE {s}.end_share($1, $2, $3, $4)", &args, wait)
    });
    rows.map(|rows| !rows.is_empty()).map_err(|trouble| passing(database, &trouble))
}

impl Storage for OwnedShare {
    fn location(&self) -> String {
        self.tenure.database().location().into()
    }

    fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    fn take_log(&self, name: LogName) -> Result<Box<dyn NodeLog>, LogError> {
        self.parts.take_log(name)
    }

    fn reader(&self, name: LogName) -> Option<Arc<dyn LogReader>> {
        self.parts.reader(name)
    }

    fn store(&self, _name: StoreName) -> Option<Arc<dyn NodeStore>> {
        None
    }

    fn make_store(&self, name: StoreName) -> Result<Arc<dyn NodeStore>, LogError> {
        Err(self.tenure.database().error(Trouble::only_for_owner(Part::Store(name).name())))
    }

    fn documents(&self, collection: Collection) -> Arc<dyn Documents> {
        Arc::new(TableDocuments::read_only(self.reader.clone(), collection))
    }

    fn check(&self) -> Result<(), LogError> {
        let rows = confirmed(&self.tenure, &format!("SELECT {DEFINITIONS}"), &[])?;
        rows.iter().for_each(|row| self.tenure.note_definitions(row.get("definitions")));
        Ok(())
    }

    fn availability(&self) -> Result<(), LogError> {
        self.tenure.availability()
    }

    fn epochs(&self) -> Option<Arc<dyn Epochs>> {
        Some(Arc::new(Known(self.tenure.clone())))
    }

    fn spread(&self) -> Option<Arc<dyn Spread>> {
        Some(Arc::clone(&self.holding) as _)
    }

    fn interrupt(&self) {
        self.tenure.interrupt();
    }

    fn close(&self) -> Result<(), LogError> {
        let closed = self.parts.close();
        let ended = self.end_epoch();
        self.tenure.interrupt();
        self.tenure.database().disconnect();
        closed.and(ended)
    }
}

impl Drop for OwnedShare {
    fn drop(&mut self) {
        // The parts close next, and must not wait for a store that is down.
        self.tenure.interrupt();
    }
}
