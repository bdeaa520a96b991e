//! Logs in memory. [`Memory`] is the engine of simulations, and loses exactly what was not synced.
//! [`MemoryDisk`] has everything that a node needs.

use std::{collections::BTreeMap, ops::Range, path::PathBuf, sync::Arc};

use handfast_core::machine::Summary;

use crate::log::{Batch, Change, Entry, Log, LogError, Position};

mod content;
mod disk;

pub use disk::{MemoryDisk, MemoryLog};

/// A log in memory. A clone is a disk image.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    streams: BTreeMap<Arc<str>, Stream>,
    last: Position,
    epoch: u32,
    /// Undoes the last append after a crash.
    undo: Option<Undo>,
    /// Most bytes of records there is room for; no bound if absent.
    bytes_max: Option<usize>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Stream {
    entries: Vec<Kept>,
    head: Head,
}

/// A record. Its text is shared by all disk images.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Kept {
    position: Position,
    version: u64,
    at_ms: u64,
    body: Arc<str>,
}

/// The state of a stream, without its records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Head {
    /// Records before this index are never read again.
    start: usize,
    open: bool,
    kept: bool,
    summary: Summary,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Undo {
    last: Position,
    /// By stream: how many records it had, and its head.
    before: Vec<(Arc<str>, usize, Head)>,
}

impl Memory {
    /// An empty log with room for this many bytes of records, to test a full one.
    pub fn with_room(bytes_max: usize) -> Self {
        Self { bytes_max: Some(bytes_max), ..Self::default() }
    }

    /// Simulates the death of the process. With `keep_last` everything appended is still there.
    /// Without it, the process died in the sync of the last append: that append is lost, and was
    /// never acknowledged.
    pub fn crash(&mut self, keep_last: bool) {
        let (Some(undo), false) = (self.undo.take(), keep_last) else {
            return;
        };
        self.last = undo.last;
        for (name, count, head) in undo.before {
            if count == 0 {
                self.streams.remove(&name);
            } else if let Some(stream) = self.streams.get_mut(&name) {
                stream.entries.truncate(count);
                stream.head = head;
            }
        }
    }

    /// Opens the log for another owner.
    pub fn reopen(mut self) -> Self {
        self.epoch += 1;
        self
    }

    /// What lists show of a stream, and whether it is open.
    pub fn summary(&self, stream: &str) -> Option<(&Summary, bool)> {
        self.streams.get(stream).map(|stream| (&stream.head.summary, stream.head.open))
    }

    /// The texts of the records that a replay of a stream reads.
    pub fn texts(&self, stream: &str) -> impl Iterator<Item = &str> {
        self.kept(stream).iter().map(|kept| &*kept.body)
    }

    fn kept(&self, stream: &str) -> &[Kept] {
        let kept = self.streams.get(stream).map(|stream| &stream.entries[stream.head.start..]);
        kept.unwrap_or_default()
    }

    fn bytes(&self) -> usize {
        let entries = self.streams.values().flat_map(|stream| &stream.entries);
        entries.map(|entry| entry.body.len()).sum()
    }

    fn change(&mut self, change: &Change, now_ms: u64, undo: &mut Undo) {
        let stream = self.streams.entry(Arc::clone(&change.stream)).or_default();
        let count = stream.entries.len();
        for body in &change.records {
            self.last += 1;
            let version = stream.entries.last().map_or(1, |last| last.version + 1);
            let (position, body) = (self.last, Arc::from(body.as_str()));
            stream.entries.push(Kept { position, version, at_ms: now_ms, body });
        }
        let start = if change.snapshot { stream.entries.len() - 1 } else { stream.head.start };
        let Change { open, kept, ref summary, .. } = *change;
        let head = Head { start, open, kept, summary: summary.clone() };
        let before = std::mem::replace(&mut stream.head, head);
        undo.before.push((Arc::clone(&change.stream), count, before));
    }
}

impl Kept {
    /// At most `limit` of a stream's records after a position.
    fn page(records: &[Self], after: Position, limit: usize) -> Vec<Entry> {
        let first = records.partition_point(|kept| kept.position <= after);
        records[first..].iter().take(limit).map(Self::entry).collect()
    }

    fn entry(&self) -> Entry {
        let Self { position, version, at_ms, ref body } = *self;
        Entry { position, version, at_ms, body: String::from(&**body) }
    }
}

impl Stream {
    fn last_position(&self) -> Position {
        self.entries.last().map_or(0, |entry| entry.position)
    }
}

impl Log for Memory {
    fn epoch(&self) -> u32 {
        self.epoch
    }

    fn append(&mut self, batch: &Batch, now_ms: u64) -> Result<Range<Position>, LogError> {
        if let Some(bytes_max) = self.bytes_max {
            let records = batch.changes().iter().flat_map(|change| &change.records);
            if self.bytes() + records.map(String::len).sum::<usize>() > bytes_max {
                return Err(LogError::Full { file: PathBuf::from("memory") });
            }
        }
        let mut undo = Undo { last: self.last, before: Vec::new() };
        for change in batch.changes() {
            self.change(change, now_ms, &mut undo);
        }
        let first = undo.last + 1;
        self.undo = Some(undo);
        Ok(first..self.last + 1)
    }

    fn page(
        &mut self,
        stream: &str,
        after: Option<&Entry>,
        limit: usize,
    ) -> Result<Vec<Entry>, LogError> {
        Ok(Kept::page(self.kept(stream), after.map_or(0, |entry| entry.position), limit))
    }

    fn tail(&mut self, after: Position, limit: usize) -> Result<Vec<(Arc<str>, Entry)>, LogError> {
        let all = self.streams.iter().flat_map(|(name, stream)| {
            let there = stream.entries[stream.head.start..].iter();
            there.map(move |kept| (Arc::clone(name), kept.entry()))
        });
        let mut tail: Vec<_> = all.filter(|(_, entry)| entry.position > after).collect();
        tail.sort_by_key(|(_, entry)| entry.position);
        tail.truncate(limit);
        Ok(tail)
    }

    fn open_streams(&mut self) -> Result<Vec<Arc<str>>, LogError> {
        let open = self.streams.iter().filter(|(_, stream)| stream.head.open);
        Ok(open.map(|(name, _)| Arc::clone(name)).collect())
    }

    fn last_position(&self) -> Position {
        self.last
    }

    fn prune(&mut self, last: Position, limit: usize) -> Result<usize, LogError> {
        let old = |Stream { head, .. }: &Stream| !head.open && !head.kept;
        let old = |stream: &Stream| old(stream) && stream.last_position() <= last;
        let mut oldest: Vec<_> = (self.streams.iter().filter(|(_, stream)| old(stream)))
            .map(|(name, stream)| (stream.last_position(), Arc::clone(name)))
            .collect();
        oldest.sort();
        oldest.truncate(limit);
        // Pruning is as durable as an append, so a crash no longer undoes the append before it.
        self.undo = None;
        for (_, name) in &oldest {
            self.streams.remove(name);
        }
        Ok(oldest.len())
    }

    fn check(&mut self) -> Result<(), LogError> {
        Ok(())
    }

    fn close(self) -> Result<(), LogError> {
        Ok(())
    }
}
