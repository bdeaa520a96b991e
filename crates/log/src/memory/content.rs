//! What a [`MemoryDisk`](super::MemoryDisk) holds, with the indexes that keep each call short.
//!
//! [`Memory`](super::Memory) has none, because a simulation copies it at every step.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    ops::Bound,
    sync::Arc,
    time::Duration,
};

use super::Kept;
use crate::{
    log::{Change, Entry, LogError, Position},
    sqlite::{Line, ListQuery, NOTES, Page, WALK_MAX},
    transfer::{AgeNote, LogHead, LogItem, StreamHead, unfit},
};

/// Names of streams by a position.
type Names = BTreeMap<Position, Arc<str>>;

#[derive(Debug, Default)]
pub(super) struct Content {
    /// An export shares each stream until that changes.
    streams: BTreeMap<Arc<str>, Arc<Stream>>,
    /// By each of their records.
    records: Names,
    /// By their last records: all streams, the open ones, and those that may be pruned.
    changed: Names,
    open: Names,
    prunable: Names,
    marks: HashMap<String, Arc<str>>,
    /// Positions by the time open.
    notes: BTreeMap<u64, Position>,
    pub held: BTreeSet<String>,
    /// The stream to which an import adds records.
    imported: Option<Arc<str>>,
}

#[derive(Clone, Debug, Default)]
struct Stream {
    head: StreamHead,
    /// From the last snapshot on.
    records: Vec<Kept>,
}

impl Content {
    /// Adds a change whose first record gets the position after `last`, and moves `last`.
    pub fn change(&mut self, change: &Change, last: &mut Position, at_ms: u64) {
        let name = &change.stream;
        let mut shared = self.take(name).unwrap_or_else(|| {
            let (name, mark) = (name.to_string(), change.summary.mark().map(String::from));
            let head = StreamHead { name, mark, ..StreamHead::default() };
            Arc::new(Stream { head, records: Vec::new() })
        });
        let Stream { head, records } = Arc::make_mut(&mut shared);
        for body in &change.records {
            (*last, head.last_version) = (*last + 1, head.last_version + 1);
            let (position, version, body) = (*last, head.last_version, body.as_str().into());
            records.push(Kept { position, version, at_ms, body });
            self.records.insert(position, Arc::clone(name));
        }
        if change.snapshot {
            for old in records.drain(..records.len() - 1) {
                self.records.remove(&old.position);
            }
        }
        change.summary.state.clone_into(&mut head.state);
        head.label.clone_from(&change.summary.label);
        (head.open, head.kept, head.changed_at_ms) = (change.open, change.kept, at_ms);
        (head.first_position, head.last_position) = (records[0].position, *last);
        self.put(Arc::clone(name), shared);
    }

    /// Takes a stream out of everything but `records`.
    fn take(&mut self, name: &str) -> Option<Arc<Stream>> {
        let stream = self.streams.remove(name)?;
        for names in [&mut self.changed, &mut self.open, &mut self.prunable] {
            names.remove(&stream.head.last_position);
        }
        if let Some(mark) = &stream.head.mark {
            self.marks.remove(mark);
        }
        Some(stream)
    }

    /// The reverse of [`Content::take`].
    fn put(&mut self, name: Arc<str>, stream: Arc<Stream>) {
        let StreamHead { open, kept, last_position, ref mark, .. } = stream.head;
        self.changed.insert(last_position, Arc::clone(&name));
        if open {
            self.open.insert(last_position, Arc::clone(&name));
        } else if !kept {
            self.prunable.insert(last_position, Arc::clone(&name));
        }
        self.marks.extend(mark.clone().map(|mark| (mark, Arc::clone(&name))));
        self.streams.insert(name, stream);
    }

    pub fn page(&self, stream: &str, after: Position, limit: usize) -> Vec<Entry> {
        let records = self.streams.get(stream).map(|stream| &*stream.records);
        Kept::page(records.unwrap_or_default(), after, limit)
    }

    pub fn tail(&self, after: Position, limit: usize) -> Vec<(Arc<str>, Entry)> {
        let later = self.records.range((Bound::Excluded(after), Bound::Unbounded)).take(limit);
        let entry = |(position, name): (&Position, &Arc<str>)| {
            Some((Arc::clone(name), self.page(name, position - 1, 1).pop()?))
        };
        later.filter_map(entry).collect()
    }

    /// In the order of their names.
    pub fn open_streams(&self) -> Vec<Arc<str>> {
        let mut names: Vec<_> = self.open.values().cloned().collect();
        names.sort();
        names
    }

    pub fn prune(&mut self, last: Position, limit: usize) -> usize {
        let old = self.prunable.range(..=last).take(limit);
        let old: Vec<_> = old.map(|(_, name)| Arc::clone(name)).collect();
        for name in &old {
            for record in self.take(name).iter().flat_map(|stream| &stream.records) {
                self.records.remove(&record.position);
            }
        }
        old.len()
    }

    /// See [`NodeLog::aged`](crate::NodeLog::aged).
    pub fn aged(&mut self, head: &mut LogHead, passed: Duration, kept: Duration) -> Position {
        let ms = |ms: u128| u64::try_from(ms).unwrap_or(u64::MAX);
        head.open_ms = head.open_ms.saturating_add(ms(passed.as_millis()));
        let old_ms = head.open_ms.checked_sub(ms(kept.as_millis()));
        let old = old_ms.and_then(|old_ms| self.notes.range(..=old_ms).next_back());
        let (&noted_ms, &position) = old.unwrap_or((&0, &0));
        self.notes = self.notes.split_off(&noted_ms);
        let since = self.notes.keys().next_back().map(|at| head.open_ms.saturating_sub(*at));
        if since.is_none_or(|since| since > ms(kept.as_millis() / NOTES)) {
            self.notes.insert(head.open_ms, head.last_position);
        }
        position
    }

    /// Like the lists of the embedded engine, a page looks at a bounded part of the closed streams.
    pub fn list(&self, query: &ListQuery) -> Page {
        let rare = query.prefix.as_deref().filter(|_| !query.open_only);
        let rare = rare.and_then(|prefix| self.few_with(prefix));
        let (names, walk_max) = match &rare {
            Some(names) => (names, u64::MAX),
            None if query.open_only => (&self.open, u64::MAX),
            None => (&self.changed, WALK_MAX),
        };
        let mut lines = Vec::new();
        let newest = names.range(..query.before.unwrap_or(Position::MAX)).rev();
        for (seen, (&position, name)) in (1..).zip(newest) {
            let head = &self.streams[name].head;
            if lines.len() < query.limit && matches(query, head) {
                lines.push(line(head));
            }
            if lines.len() >= query.limit || seen >= walk_max {
                return Page { lines, next: (query.limit > 0).then_some(position) };
            }
        }
        Page { lines, next: None }
    }

    /// The streams with this prefix by their last records, unless there are too many.
    fn few_with(&self, prefix: &str) -> Option<Names> {
        let from = self.streams.range::<str, _>((Bound::Included(prefix), Bound::Unbounded));
        let with = from.take_while(|(name, _)| name.starts_with(prefix));
        let names = with.map(|(name, stream)| (stream.head.last_position, Arc::clone(name)));
        Some(names.take(WALK_MAX as usize).collect::<Names>())
            .filter(|names| (names.len() as u64) < WALK_MAX)
    }

    pub fn count_open(&self, starts: &str) -> BTreeMap<String, u64> {
        let words = self.open.values().flat_map(|name| self.streams[name].head.label.split(' '));
        let mut counts = BTreeMap::new();
        for word in words.filter_map(|word| word.strip_prefix(starts)) {
            *counts.entry(word.to_owned()).or_default() += 1;
        }
        counts
    }

    pub fn marked(&self, mark: &str) -> Option<String> {
        self.marks.get(mark).map(ToString::to_string)
    }

    /// The number of items after the head, and these items as they are now.
    pub fn export(&self) -> (usize, impl Iterator<Item = LogItem> + Send + use<>) {
        let note = |(&open_ms, &position)| LogItem::Age(AgeNote { open_ms, position });
        let held = self.held.iter().cloned().map(LogItem::Held);
        let first: Vec<_> = self.notes.iter().map(note).chain(held).collect();
        let streams: Vec<_> = self.streams.values().cloned().collect();
        let count = first.len() + streams.len() + self.records.len();
        let streams = streams.into_iter().flat_map(|stream| {
            let (head, count) = (LogItem::Stream(stream.head.clone()), stream.records.len());
            let record = move |index: usize| LogItem::Record(stream.records[index].entry());
            [head].into_iter().chain((0..count).map(record))
        });
        (count, first.into_iter().chain(streams))
    }

    /// Adds an item that has passed [`Order`](crate::transfer::Order).
    pub fn import(&mut self, item: LogItem) -> Result<(), LogError> {
        match item {
            LogItem::Head(_) => {}
            LogItem::Age(note) => drop(self.notes.insert(note.open_ms, note.position)),
            LogItem::Held(name) => drop(self.held.insert(name)),
            LogItem::Stream(head) => {
                let name = Arc::<str>::from(head.name.as_str());
                if self.streams.contains_key(&name) {
                    return Err(unfit(format!("it has stream `{name}` twice")));
                }
                self.put(Arc::clone(&name), Arc::new(Stream { head, records: Vec::new() }));
                self.imported = Some(name);
            }
            LogItem::Record(Entry { position, version, at_ms, body }) => {
                let name = self.imported.as_ref().expect("its stream came before");
                if self.records.insert(position, Arc::clone(name)).is_some() {
                    return Err(unfit(format!("it has position {position} twice")));
                }
                let stream = Arc::make_mut(self.streams.get_mut(name).expect("it was put"));
                stream.records.push(Kept { position, version, at_ms, body: body.into() });
            }
        }
        Ok(())
    }

    pub fn hold_open_streams(&mut self) {
        self.held.extend(self.open.values().map(ToString::to_string));
    }
}

fn matches(query: &ListQuery, stream: &StreamHead) -> bool {
    let words = || stream.label.split(' ');
    (query.states.is_empty() || query.states.contains(&stream.state))
        && query.label.as_ref().is_none_or(|label| words().any(|word| word == label))
        && query.starts.as_ref().is_none_or(|starts| words().any(|word| word.starts_with(starts)))
        && query.prefix.as_ref().is_none_or(|prefix| stream.name.starts_with(prefix))
}

fn line(stream: &StreamHead) -> Line {
    let StreamHead { name, state, label, open, changed_at_ms, last_position, .. } = stream.clone();
    Line { name, state, label, open, changed_at_ms, last_position }
}
