//! A machine in memory, with its records that are not written yet.

use std::sync::Arc;

use handfast_core::machine::{Machine, Misfit};
use handfast_log::{Change, Entry, LogError};
use serde::Serialize;

use super::length::Length;

/// Most records fit into this many bytes, and need not be copied while they grow.
const RECORD_BYTES: usize = 512;

#[derive(Clone)]
pub(super) struct Slot<M: Machine> {
    pub saved: M::Saved,
    pub live: M::Live,
    /// Records applied to `saved` and not yet in the log, as JSON. While there are any, the machine
    /// must stay in memory: the log would restore an older state.
    pub unwritten: Vec<String>,
    /// Whether the last of them is a snapshot.
    ends_with_snapshot: bool,
    length: Length,
}

impl<M: Machine> Slot<M> {
    /// Applies a new record, and keeps it until it is written.
    pub fn apply(&mut self, stream: &Arc<str>, record: &M::Record) -> Result<(), LogError> {
        let body = json(stream, record)?;
        M::apply(&mut self.saved, record);
        self.length.add(body.len());
        self.ends_with_snapshot = M::is_snapshot(record);
        self.unwritten.push(body);
        Ok(())
    }

    /// How many bytes a replay of its stream reads.
    pub fn bytes(&self) -> u64 {
        self.length.bytes()
    }

    /// Applies a record of the log.
    pub fn fold(&mut self, stream: &str, entry: &Entry) -> Result<(), LogError> {
        let damaged = |fault: String| LogError::DamagedStream {
            file: "the log".into(),
            what: format!(
                "the record at position {}, version {} of stream `{stream}`, {fault}",
                entry.position, entry.version
            ),
        };
        let record = serde_json::from_str(&entry.body)
            .map_err(|cause| damaged(format!("makes no sense ({cause})")))?;
        M::check(&self.saved, &record)
            .map_err(|Misfit(why)| damaged(format!("does not fit its state ({why})")))?;
        M::apply(&mut self.saved, &record);
        self.length.add(entry.body.len());
        Ok(())
    }

    /// Takes the unwritten records, followed by a snapshot if the stream has grown long.
    pub fn change(&mut self, stream: Arc<str>) -> Result<Change, LogError> {
        let mut records = std::mem::take(&mut self.unwritten);
        let snapshot = if self.length.is_long(M::SNAPSHOT_RECORDS_MIN) {
            M::snapshot(&self.saved)
        } else {
            None
        };
        if let Some(record) = &snapshot {
            let mut rebuilt = M::Saved::default();
            M::apply(&mut rebuilt, record);
            assert!(rebuilt == self.saved, "a snapshot of `{stream}` rebuilds another state");
            let body = json(&stream, record)?;
            self.length = Length::default();
            self.length.add(body.len());
            records.push(body);
        }
        let mut summary = M::summary(&self.saved);
        if let Some(alias) = M::alias(&self.saved) {
            summary.label.extend([" ", handfast_core::machine::Summary::ALIAS, alias]);
        }
        Ok(Change {
            stream,
            records,
            snapshot: std::mem::take(&mut self.ends_with_snapshot) || snapshot.is_some(),
            open: M::is_open(&self.saved),
            kept: M::is_kept(&self.saved),
            summary,
        })
    }
}

impl<M: Machine> Default for Slot<M> {
    fn default() -> Self {
        Self {
            saved: M::Saved::default(),
            live: M::Live::default(),
            unwritten: Vec::new(),
            ends_with_snapshot: false,
            length: Length::default(),
        }
    }
}

fn json(stream: &Arc<str>, record: &impl Serialize) -> Result<String, LogError> {
    let mut bytes = Vec::with_capacity(RECORD_BYTES);
    match serde_json::to_writer(&mut bytes, record) {
        Ok(()) => Ok(String::from_utf8(bytes).expect("JSON is UTF-8")),
        Err(cause) => Err(LogError::Unwritable { stream: Arc::clone(stream), cause }),
    }
}
