//! The parts of a backup agree, though the storage changes while they are cut.

use std::sync::{Arc, Mutex};

use handfast_backup::{Cut, Kind, Mode};
use handfast_core::id::Cluster;
use handfast_events::NodeStore;
use handfast_log::{Documents, LogError, LogReader, NodeLog};
use handfast_storage::{
    Collection, Directory, InMemory, LogName, Memory, Part, Restored, Storage, StoreName,
};

use crate::{append, bytes_of, fill, record, restore, verify};

/// A storage that does a whole piece of work whenever a part is asked for.
struct Busy {
    storage: InMemory,
    logs: Mutex<[Box<dyn NodeLog>; LogName::ALL.len()]>,
}

impl Busy {
    fn work(&self) -> &InMemory {
        StoreName::ALL.into_iter().for_each(|name| append(&self.storage, name, b"1".into()));
        self.logs.lock().unwrap().iter_mut().for_each(|log| record(&mut **log, "s"));
        &self.storage
    }
}

impl Storage for Busy {
    fn location(&self) -> String {
        self.storage.location()
    }

    fn cluster(&self) -> &Cluster {
        self.storage.cluster()
    }

    fn take_log(&self, name: LogName) -> Result<Box<dyn NodeLog>, LogError> {
        self.storage.take_log(name)
    }

    fn reader(&self, name: LogName) -> Option<Arc<dyn LogReader>> {
        self.work().reader(name)
    }

    fn store(&self, name: StoreName) -> Option<Arc<dyn NodeStore>> {
        self.work().store(name)
    }

    fn make_store(&self, name: StoreName) -> Result<Arc<dyn NodeStore>, LogError> {
        self.storage.make_store(name)
    }

    fn documents(&self, collection: Collection) -> Arc<dyn Documents> {
        self.work().documents(collection)
    }

    fn check(&self) -> Result<(), LogError> {
        self.work().check()
    }

    fn close(&self) -> Result<(), LogError> {
        self.storage.close()
    }
}

#[test]
fn a_part_is_cut_before_those_that_it_refers_to() {
    let storage = Memory::new().open();
    let busy = Busy { logs: Mutex::new(fill(&storage)), storage };
    let parts = verify(&bytes_of(&busy, Kind::Backup)).unwrap().header.parts;
    let items = |part| parts.iter().find(|count| count.part == part).unwrap().items;
    // Without the head of each, and the stream of a log.
    let (log, store) = (|name| items(Part::Log(name)) - 2, |name| items(Part::Store(name)) - 1);
    let events = store(StoreName::Events);
    assert!(log(LogName::Groups) < log(LogName::Transactions));
    assert!(log(LogName::Groups) < log(LogName::Flows));
    assert!(log(LogName::Flows) < log(LogName::Transactions));
    assert!(LogName::ALL.into_iter().all(|name| log(name) < events));
    for name in [StoreName::Schemas, StoreName::Retention, StoreName::Subjects] {
        assert!(events < store(name));
        assert!(store(name) < busy.storage.store(name).unwrap().last_position());
    }
}

#[test]
fn definitions_of_flows_are_those_from_before_their_runs_were_cut() {
    let (source, dir) = (Memory::new().open(), tempfile::tempdir().unwrap());
    let _logs = fill(&source);
    let mut cut = Cut::open(&source, Kind::Backup).unwrap();
    source.documents(Collection::Flows).put("checkout.json", b"later").unwrap();
    let bytes = std::iter::from_fn(|| cut.next_chunk().unwrap()).flatten().collect::<Vec<_>>();
    restore(&bytes, Mode::Unstated, dir.path()).unwrap();
    let flows = Directory::open(dir.path(), None).unwrap().documents(Collection::Flows);
    assert_eq!(flows.get("checkout.json").unwrap().unwrap(), b"{}");
}

#[test]
fn a_failure_of_the_source_reaches_the_reader() {
    let dir = tempfile::tempdir().unwrap();
    let storage = Directory::open(dir.path(), None).unwrap();
    let mut cut = Cut::open(&storage, Kind::Backup).unwrap();
    storage.close().unwrap();
    let chunks = Vec::from_iter(std::iter::from_fn(|| cut.next_chunk().transpose()));
    assert_eq!(chunks.iter().filter(|chunk| chunk.is_err()).count(), 1);
    let bytes = Vec::from_iter(chunks.into_iter().flatten().flatten());
    let said = verify(&bytes).unwrap_err().to_string();
    assert!(said.contains("its source failed") && said.contains("it was closed"), "{said}");
}

#[test]
fn a_restore_is_a_loss_in_every_part_and_is_recorded() {
    let (source, dir) = (Memory::new().open(), tempfile::tempdir().unwrap());
    let _logs = fill(&source);
    // More than one page of names.
    let sagas = Vec::from_iter((0..1_001).map(|number| format!("s{number:04}.json")));
    sagas.iter().for_each(|name| source.documents(Collection::Sagas).put(name, b"{}").unwrap());
    let parts = verify(&bytes_of(&source, Kind::Backup)).unwrap().header.parts;
    let of_sagas = parts.iter().find(|count| count.part == Part::Documents(Collection::Sagas));
    assert_eq!(of_sagas.unwrap().items, 1_002);
    sagas.iter().for_each(|name| source.documents(Collection::Sagas).remove(name).unwrap());

    let header =
        restore(&bytes_of(&source, Kind::Backup), Mode::Unstated, dir.path()).unwrap().header;
    let restored = Directory::open(dir.path(), None).unwrap();
    let record = Restored::of(&restored).unwrap().unwrap();
    assert_eq!((record.backup, record.taken_at_ms), (header.id, header.taken_at_ms));
    for name in LogName::ALL {
        assert_eq!(restored.take_log(name).unwrap().held().unwrap(), ["s"]);
    }
    assert!(restored.store(StoreName::Events).unwrap().last_position() > 1_000_000);
}
