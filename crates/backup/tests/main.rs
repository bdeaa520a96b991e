//! Backups, restores and moves, through the public interface.
#![allow(clippy::unwrap_used)]

mod cuts;
mod flows;
mod format;
mod moves;

use std::{io::Read as _, path::Path};

use handfast_backup::{Cut, Error, Keys, Kind, Mode, Reader, Restore, Summary};
use handfast_events::store::{Append, Command, Event};
use handfast_log::{Batch, Change, NodeLog};
use handfast_storage::{Collection, DirectoryTarget, LogName, Storage, StoreName};

fn record(log: &mut dyn NodeLog, stream: &str) {
    let mut batch = Batch::default();
    batch.push(Change {
        stream: stream.into(),
        records: vec!["{}".into()],
        snapshot: false,
        open: true,
        kept: false,
        summary: <_>::default(),
    });
    log.append(&batch, 1).unwrap();
}

fn append(storage: &dyn Storage, name: StoreName, data: Vec<u8>) {
    let event = Event { stream: "s".into(), event_type: "T".into(), data, ..Event::default() };
    let append = Append { events: vec![event], ..Append::default() };
    storage.make_store(name).unwrap().carry_out(Command::Append(append), 1).unwrap();
}

/// Puts something into every part. The logs must stay open while they are read.
fn fill(storage: &dyn Storage) -> [Box<dyn NodeLog>; LogName::ALL.len()] {
    StoreName::ALL.into_iter().for_each(|name| append(storage, name, b"1".into()));
    storage.documents(Collection::Sagas).put("order.1.json", b"{}").unwrap();
    storage.documents(Collection::Flows).put("checkout.json", b"{}").unwrap();
    storage.documents(Collection::Snapshots).put(&"0a".repeat(32), b"").unwrap();
    storage.documents(Collection::State).put(Collection::PROJECTIONS, b"[]").unwrap();
    LogName::ALL.map(|name| {
        let mut log = storage.take_log(name).unwrap();
        record(&mut *log, "s");
        log
    })
}

fn bytes_of(storage: &dyn Storage, kind: Kind) -> Vec<u8> {
    let mut bytes = Vec::new();
    Cut::open(storage, kind).unwrap().read_to_end(&mut bytes).unwrap();
    bytes
}

fn verify(bytes: &[u8]) -> Result<Summary, Error> {
    Reader::new(bytes, "it")?.verify()
}

fn restore(bytes: &[u8], mode: Mode, dir: &Path) -> Result<Summary, Error> {
    let restore = Restore::new(Reader::new(bytes, "it")?, Keys::Included, mode)?;
    restore.run(Box::new(DirectoryTarget::begin(dir)?))
}
