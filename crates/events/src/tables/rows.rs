//! Makes rows of events and branches, and reads them.

use xxhash_rust::xxh3::Xxh3;

use super::{BranchRow, ERASED_CONTENT_BYTES, EventRow, IdRow, StreamRow};
use crate::{
    record::{self, Record},
    store::{Append, Event, Position, Receipt, Recorded, Stream, Version},
    varint,
};

impl EventRow {
    /// The row of an event that is there.
    pub(super) fn new(event: Event, position: Position, version: Version, at_ms: u64) -> Self {
        let id_hash = event.id.as_deref().map(record::id_hash);
        let content = id_hash.map_or_else(Vec::new, |_| content(&event));
        Self { position, version, at_ms, id_hash, content, event: Some(event) }
    }

    /// Leaves what remains of an erased event, and returns the event.
    pub(super) fn erase(&mut self) -> Option<Event> {
        self.content.truncate(ERASED_CONTENT_BYTES);
        self.event.take()
    }

    pub(super) fn id_row(&self) -> Option<IdRow> {
        Some(IdRow {
            id_hash: self.id_hash?,
            position: self.position,
            version: self.version,
            content: self.content.clone(),
            id: self.event.as_ref().and_then(|event| event.id.clone()),
        })
    }

    /// The bytes that count for [`PageSize::bytes`](super::PageSize::bytes).
    pub fn data_bytes(&self) -> usize {
        let bytes = |event: &Event| event.data.len() + event.metadata.len() + event.sealed.len();
        self.event.as_ref().map_or(0, bytes)
    }

    /// About how much memory it takes.
    pub(super) fn bytes(&self) -> usize {
        size_of::<Self>() + self.data_bytes() + self.event.as_ref().map_or(0, name_bytes)
    }

    pub(super) fn recorded(&self) -> Option<Recorded<'_>> {
        let event = self.event.as_ref()?;
        Some(Recorded {
            position: self.position,
            version: self.version,
            at_ms: self.at_ms,
            stream: &event.stream,
            id: event.id.as_deref(),
            event_type: &event.event_type,
            tags: event.tags.iter().map(String::as_str).collect(),
            data: &event.data,
            metadata: &event.metadata,
            schema: event.schema,
            sealed: &event.sealed,
            time: &event.time,
        })
    }
}

/// About how much memory the stream, the type and the tags of an event take.
pub fn name_bytes(event: &Event) -> usize {
    let names = [&event.stream, &event.event_type].into_iter().chain(&event.tags);
    names.map(|name| size_of::<String>() + name.len()).sum()
}

/// The short hash that outlives an event, and a long one. The long one stands for the content when
/// an append is repeated, so that a batch never has to load the data of old events.
pub fn content(event: &Event) -> Vec<u8> {
    let Event { stream, event_type, tags, data, .. } = event;
    let mut long = Xxh3::new();
    let names = [stream, event_type].into_iter().chain(tags);
    for part in names.map(String::as_bytes).chain([&data[..]]) {
        long.update(&(part.len() as u64).to_le_bytes());
        long.update(part);
    }
    let short = record::content_hash(stream, event_type, tags, data);
    [&short[..], &long.digest128().to_le_bytes()].concat()
}

impl StreamRow {
    /// A stream that has never had an event.
    pub(super) fn unused(name: &str) -> Self {
        let state = Stream { first: 1, last: 0, is_closed: false };
        Self { name: name.into(), state, erased: 1 }
    }
}

/// What a [`BranchRow`] says.
pub enum Branch {
    /// It is prepared since this time.
    Prepared(u64, Append),
    /// It has ended: with a receipt, or with `None` if it was rolled back.
    Ended(Option<Receipt>),
}

/// The state of a branch is a list of [records](record), each with its length before it.
impl BranchRow {
    pub(super) fn prepared(name: &str, at_ms: u64, append: &Append) -> Self {
        let mut row = Self { name: name.into(), is_prepared: true, state: Vec::new() };
        row.push(|to| record::prepared(name, at_ms, append, to));
        for event in &append.events {
            row.push(|to| record::event(event, 0, 0, 0, to));
        }
        row
    }

    pub(super) fn ended(name: &str, receipt: Option<&Receipt>) -> Self {
        let mut row = Self { name: name.into(), is_prepared: false, state: Vec::new() };
        row.push(|to| record::ended(name, receipt, to));
        row
    }

    fn push(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        let mut payload = Vec::new();
        write(&mut payload);
        varint::write(payload.len() as u64, &mut self.state);
        self.state.extend(payload);
    }

    /// `None` if the row is damaged.
    pub(super) fn read(&self) -> Option<Branch> {
        let mut rest = &self.state[..];
        let mut next = || {
            let length = varint::read(&mut rest)? as usize;
            let payload;
            (payload, rest) = rest.split_at_checked(length)?;
            record::read(payload)
        };
        match (next()?, self.is_prepared) {
            (Record::Ended { receipt, .. }, false) => Some(Branch::Ended(receipt)),
            (Record::Prepared { at_ms, events, mut append, .. }, true) => {
                for _ in 0..events {
                    let Record::Event(event) = next()? else { return None };
                    append.events.push(event.to_event());
                }
                Some(Branch::Prepared(at_ms, append))
            }
            _ => None,
        }
    }
}
