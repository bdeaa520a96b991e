//! A storage in memory, for tests.

use std::{collections::BTreeMap, ops::Bound, sync::Arc};

use handfast_core::id::Cluster;
use handfast_events::{NodeStore, tables::MemoryTables};
use handfast_log::{Documents, LogError, LogReader, NodeLog, memory::MemoryDisk};
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};

use crate::{
    Collection, Epochs, LogName, Parts, Storage, StoreName, contract::check_document_name,
    parts::closed,
};

const LOCATION: &str = "the storage in memory";

/// The content of a storage, kept for as long as one of its clones lives.
#[derive(Clone)]
pub struct Memory {
    cluster: Cluster,
    content: Arc<Mutex<Content>>,
}

struct Content {
    /// The number of the last opening.
    owner: u64,
    is_closed: bool,
    /// The ids of all openings, if it has [`Epochs`].
    epochs: Option<Vec<u64>>,
    logs: BTreeMap<LogName, MemoryDisk>,
    stores: BTreeMap<StoreName, MemoryTables>,
    documents: BTreeMap<Collection, BTreeMap<String, Vec<u8>>>,
}

/// An opened [`Memory`]. The next opening deposes it.
pub struct InMemory {
    opening: Opening,
    parts: Parts,
}

#[derive(Clone)]
struct Opening {
    memory: Memory,
    number: u64,
}

struct MemoryDocuments(Opening, Collection);

impl Default for Memory {
    fn default() -> Self {
        Self::new()
    }
}

impl Memory {
    /// An empty storage. Its cluster has a random name, so that nodes can share databases.
    pub fn new() -> Self {
        let name = format!("m{:09x}", getrandom::u64().expect("the system has randomness") >> 28);
        Self::of_cluster(Cluster::new(&name).expect("it is a name"))
    }

    /// An empty storage of this cluster.
    pub fn of_cluster(cluster: Cluster) -> Self {
        let logs = LogName::ALL.into_iter().filter(|name| !name.is_made_on_demand());
        let content = Content {
            owner: 0,
            is_closed: false,
            epochs: None,
            logs: logs.map(|name| (name, MemoryDisk::new(cluster.clone()))).collect(),
            stores: [(StoreName::Events, MemoryTables::default())].into(),
            documents: BTreeMap::new(),
        };
        Self { cluster, content: Arc::new(Mutex::new(content)) }
    }

    /// Gives it [`Epochs`], as the store of a cluster has them: a node then takes over from one
    /// that still runs. Call it before the first opening.
    #[must_use]
    pub fn with_epochs(self) -> Self {
        self.content.lock().epochs.get_or_insert_default();
        self
    }

    /// Opens it, and deposes the owner before.
    pub fn open(&self) -> InMemory {
        let mut content = self.content.lock();
        (content.owner, content.is_closed) = (content.owner + 1, false);
        if let Some(ids) = &mut content.epochs {
            ids.push(getrandom::u64().expect("the system has randomness"));
        }
        let parts = Parts::new(LOCATION.into());
        for (name, disk) in &content.logs {
            parts.add_log(*name, Box::new(disk.open()));
        }
        for (name, tables) in &content.stores {
            parts.make_store(*name, || Ok(tables.open())).expect("the parts are open");
        }
        InMemory { opening: Opening { memory: self.clone(), number: content.owner }, parts }
    }
}

impl Opening {
    /// The content, while this opening may change it.
    fn owned(&self) -> Result<MutexGuard<'_, Content>, LogError> {
        let content = self.memory.content.lock();
        match (content.owner == self.number, content.is_closed) {
            (false, _) => Err(LogError::Deposed { location: LOCATION.into() }),
            (true, true) => Err(closed(LOCATION.into())),
            (true, false) => Ok(content),
        }
    }

    fn id_of(&self, number: u32) -> Option<u64> {
        let index = usize::try_from(number.checked_sub(1)?).ok()?;
        self.memory.content.lock().epochs.as_ref()?.get(index).copied()
    }
}

impl Epochs for Opening {
    fn current(&self) -> (u32, u64) {
        let number = u32::try_from(self.number).unwrap_or(u32::MAX);
        (number, self.id_of(number).unwrap_or_default())
    }

    fn knows(&self, number: u32, id: u64) -> Result<bool, LogError> {
        Ok(self.id_of(number) == Some(id))
    }
}

impl Storage for InMemory {
    fn location(&self) -> String {
        LOCATION.into()
    }

    fn cluster(&self) -> &Cluster {
        &self.opening.memory.cluster
    }

    fn take_log(&self, name: LogName) -> Result<Box<dyn NodeLog>, LogError> {
        self.parts.take_or_make_log(name, || {
            let (mut content, new) =
                (self.opening.owned()?, MemoryDisk::new(self.cluster().clone()));
            Ok(Box::new(content.logs.entry(name).or_insert(new).open()))
        })
    }

    fn reader(&self, name: LogName) -> Option<Arc<dyn LogReader>> {
        self.parts.reader(name)
    }

    fn store(&self, name: StoreName) -> Option<Arc<dyn NodeStore>> {
        self.parts.store(name)
    }

    fn make_store(&self, name: StoreName) -> Result<Arc<dyn NodeStore>, LogError> {
        self.parts.make_store(name, || {
            let mut content = self.opening.owned()?;
            Ok(content.stores.entry(name).or_default().open())
        })
    }

    fn documents(&self, collection: Collection) -> Arc<dyn Documents> {
        Arc::new(MemoryDocuments(self.opening.clone(), collection))
    }

    fn check(&self) -> Result<(), LogError> {
        self.opening.owned().map(drop)
    }

    fn epochs(&self) -> Option<Arc<dyn Epochs>> {
        let has_epochs = self.opening.memory.content.lock().epochs.is_some();
        has_epochs.then(|| Arc::new(self.opening.clone()) as _)
    }

    fn close(&self) -> Result<(), LogError> {
        let closed = self.parts.close();
        if let Ok(mut content) = self.opening.owned() {
            content.is_closed = true;
        }
        closed
    }
}

impl MemoryDocuments {
    fn all(&self) -> Result<MappedMutexGuard<'_, BTreeMap<String, Vec<u8>>>, LogError> {
        Ok(MutexGuard::map(self.0.owned()?, |all| all.documents.entry(self.1).or_default()))
    }
}

impl Documents for MemoryDocuments {
    fn get(&self, name: &str) -> Result<Option<Vec<u8>>, LogError> {
        Ok(self.all()?.get(name).cloned())
    }

    fn put(&self, name: &str, content: &[u8]) -> Result<(), LogError> {
        check_document_name(name, || LOCATION.into())?;
        self.all()?.insert(name.into(), content.into());
        Ok(())
    }

    fn remove(&self, name: &str) -> Result<(), LogError> {
        self.all()?.remove(name);
        Ok(())
    }

    fn names(&self, after: &str, limit: usize) -> Result<Vec<String>, LogError> {
        let all = self.all()?;
        let later = all.range::<str, _>((Bound::Excluded(after), Bound::Unbounded));
        Ok(later.take(limit).map(|(name, _)| name.clone()).collect())
    }
}
