//! The requirements for every engine, as checks. A failed check panics with what is wrong.
//!
//! An engine of a node implements [`Disk`] in its tests, and calls [`node_conformance`]. One that
//! is only a [`Log`] calls [`conformance`].
//!
//! ```
//! use handfast_core::id::Cluster;
//! use handfast_log::{conformance::node_conformance, memory::MemoryDisk};
//!
//! let cluster = Cluster::new("shop").expect("a valid name");
//! node_conformance(&mut || Box::new(MemoryDisk::new(cluster.clone())));
//! ```

use std::{cell::RefCell, sync::Arc};

use handfast_core::machine::Summary;

use crate::{
    log::{Batch, Change, Entry, Log, LogError},
    memory::MemoryDisk,
    node_log::NodeLog,
    transfer::{Import, LogItem},
};

mod labels;
mod lists;
mod owners;
mod records;
mod transfers;

pub use records::a_full_log_keeps_every_batch_whole_or_not_at_all;

/// How the suite creates and opens logs of an engine.
pub struct Engine<'a, L> {
    /// Makes a new, empty log. The suite does not use the one before it again.
    pub fresh: &'a mut dyn FnMut() -> L,
    /// Simulates the death of the process, and opens the log again.
    pub reopen: &'a mut dyn FnMut(L) -> L,
}

/// The place of one log, such as a directory or a database.
pub trait Disk {
    /// Opens the log; the first call creates it. While an earlier owner is alive, it must depose
    /// that one or fail. Once that one is dropped or closed, it must succeed.
    ///
    /// # Errors
    /// Those of the engine.
    fn open(&self) -> Result<Box<dyn NodeLog>, LogError>;

    /// Begins an import. It must not succeed to its end where a log was opened before.
    ///
    /// # Errors
    /// Those of the engine.
    fn import(&self) -> Result<Box<dyn Import<LogItem>>, LogError>;
}

impl Disk for MemoryDisk {
    fn open(&self) -> Result<Box<dyn NodeLog>, LogError> {
        Ok(Box::new(Self::open(self)))
    }

    fn import(&self) -> Result<Box<dyn Import<LogItem>>, LogError> {
        Ok(Self::import(self))
    }
}

/// Makes a new place without a log. All must accept the same cluster.
pub type Fresh<'a> = dyn FnMut() -> Box<dyn Disk> + 'a;

/// Runs every check of [`Log`].
///
/// # Panics
/// If the engine fails one.
pub fn conformance<L: Log>(mut engine: Engine<'_, L>) {
    records::check(&mut engine);
}

/// Runs every check of [`Log`], [`NodeLog`], [`LogReader`](crate::LogReader), exports and imports.
///
/// # Panics
/// If the engine fails one.
pub fn node_conformance(fresh: &mut Fresh<'_>) {
    let last = RefCell::new(None);
    conformance(Engine {
        fresh: &mut || open(&**last.borrow_mut().insert(fresh())),
        reopen: &mut |log| reopen(last.borrow().as_deref().expect("it has a disk"), log),
    });
    let checks = [owners::CHECKS, lists::CHECKS, labels::CHECKS, transfers::CHECKS];
    for check in checks.into_iter().flatten() {
        check(fresh);
    }
}

/// One check of a node's log.
type Check = fn(&mut Fresh<'_>);

fn open(disk: &dyn Disk) -> Box<dyn NodeLog> {
    disk.open().expect("open")
}

/// Opens the log again, without closing it first.
fn reopen(disk: &dyn Disk, log: Box<dyn NodeLog>) -> Box<dyn NodeLog> {
    drop(log);
    open(disk)
}

fn labelled(stream: &str, state: &'static str, label: &str, open: bool) -> Change {
    Change { summary: Summary { state, label: label.into() }, open, ..opened(stream, 1) }
}

fn opened(stream: &str, records: usize) -> Change {
    let records = (0..records).map(|i| format!("{{\"record\":{i}}}")).collect();
    let summary = Summary { state: "working", label: "one two".into() };
    let (stream, snapshot) = (Arc::from(stream), false);
    Change { stream, records, snapshot, open: true, kept: false, summary }
}

fn closed(stream: &str, records: usize) -> Change {
    Change { open: false, ..opened(stream, records) }
}

fn append<L: Log>(log: &mut L, changes: impl IntoIterator<Item = Change>) -> u64 {
    append_at(log, changes, 1_000)
}

fn append_at<L: Log>(log: &mut L, changes: impl IntoIterator<Item = Change>, now_ms: u64) -> u64 {
    let mut batch = Batch::default();
    changes.into_iter().for_each(|change| batch.push(change));
    let positions = log.append(&batch, now_ms).expect("append");
    let records = batch.changes().iter().map(|change| change.records.len() as u64);
    assert_eq!(positions.end - positions.start, records.sum::<u64>(), "one for each record");
    positions.end - 1
}

fn read<L: Log>(log: &mut L, stream: &str) -> Vec<Entry> {
    log.read(stream).expect("read")
}

fn versions<L: Log>(log: &mut L, stream: &str) -> Vec<u64> {
    read(log, stream).iter().map(|entry| entry.version).collect()
}

fn open_names<L: Log>(log: &mut L) -> Vec<String> {
    log.open_streams().expect("open streams").iter().map(ToString::to_string).collect()
}

fn sorted(mut names: Vec<String>) -> Vec<String> {
    names.sort();
    names
}
