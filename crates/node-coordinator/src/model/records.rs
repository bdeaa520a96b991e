//! Rebuilds the state of a transaction from its records in the log, and parses run ids. A
//! transaction that has ended or sleeps is not in memory, so recovery and restarts read it this
//! way. A record that cannot be read gives no state at all, since a part of the records could show
//! a wrong outcome.

use handfast_core::{
    id::RunId,
    machine::Machine as _,
    transaction::{Known, Saved, Transaction},
};
use handfast_log::Entry;

/// The id of the first run of the same transaction. A transaction reserves a range of ids, because
/// it may run again after a conflict.
pub(crate) fn first_run_id(run: RunId) -> RunId {
    RunId { number: run.number - run.number % RunId::RESERVED, ..run }
}

/// A run id as it is displayed: `3.72`.
pub(crate) fn parse_run(text: &str) -> Option<RunId> {
    let (epoch, number) = text.split_once('.')?;
    Some(RunId { epoch: epoch.parse().ok()?, number: number.parse().ok()? })
}

/// The run in the [`Known::mark`] with which a label begins.
pub(crate) fn marked_run(label: &str) -> Option<RunId> {
    parse_run(label.split(' ').next()?.strip_prefix('!')?)
}

/// The state after these records; `None` if one cannot be read, or does not fit.
pub(crate) fn replay(entries: &[Entry]) -> Option<Saved> {
    let mut saved = Saved::default();
    for entry in entries {
        let record = serde_json::from_str(&entry.body).ok()?;
        Transaction::check(&saved, &record).ok()?;
        saved.apply(&record);
    }
    Some(saved)
}

/// What all records of a transaction say; `None` if there are none, or one is damaged.
pub fn known_from(entries: &[Entry]) -> Option<Known> {
    replay(entries)?.known
}
